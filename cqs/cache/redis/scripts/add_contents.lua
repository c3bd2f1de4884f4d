-- include: common shard
-- Gives their bodies to ready messages that lack one. Adds no message.
-- Keys: state, meta, body, due.
-- ARGV: epoch, then addresses and contents in turns. Returns how many it kept.

use(KEYS[1])
local state = call('HMGET', STATE, 'epoch', 'bare')
if not open() or state[1] ~= ARGV[5] or (state[2] and now < tonumber(state[2])) then
  return 0
end
local kept = 0
for i = 6, #ARGV, 2 do
  if call('HEXISTS', META, ARGV[i]) == 1 and not call('ZSCORE', DUE, ARGV[i]) then
    kept = kept + call('HSETNX', BODY, ARGV[i], ARGV[i + 1])
  end
end
return kept
