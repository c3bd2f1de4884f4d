-- include: common shard
-- The ready messages without a body in a part of a standard shard's line. Changes nothing.
-- Keys: state, meta, body, due, list, late.
-- ARGV: the first position (0 = the front), how many positions to look at.
-- Returns the epoch and their addresses, or nothing if the shard would keep no body.

local from, count = tonumber(ARGV[5]), tonumber(ARGV[6])

use(KEYS[1])
local s = open()
local state = call('HMGET', STATE, 'epoch', 'bare')
if not s or not s.is_ready or s.kind ~= 's' or (state[2] and now < tonumber(state[2])) then
  return {}
end
local found = { state[1] }
for _, key in ipairs({ BASE .. 'list', BASE .. 'late' }) do
  local items = count > 0 and call('LRANGE', key, from, from + count - 1) or {}
  for _, item in ipairs(items) do
    local address = string.sub(item, 1, 16)
    if call('HEXISTS', BODY, address) == 0 and call('HEXISTS', META, address) == 1
      and not call('ZSCORE', DUE, address) then
      found[#found + 1] = address
    end
  end
  from, count = math.max(0, from - call('LLEN', key)), count - #items
end
return found
