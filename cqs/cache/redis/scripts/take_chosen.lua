-- include: common shard transitions
-- Puts the ready ones of these messages in flight, wherever they stand in the line, and counts the receive.
-- Keys: state, meta, hidden, due, the line's, cqs:vesting.
-- ARGV: hold_ms, then the addresses. Returns for each the number of its lease, 0 if it is hidden, or -1 if the shard
-- lacks it. Returns nothing unless the shard is ready.

use(KEYS[1])
local s = open()
if not s or not s.is_ready then
  return {}
end
-- include: order
local numbers = {}
for i = 6, #ARGV do
  local m = load({ ARGV[i] })[1]
  if not m then
    numbers[i - 5] = -1
  elseif m.ends > 0 or call('ZSCORE', DUE, m.address) then
    numbers[i - 5] = 0
  else
    line.leave(m)
    m.place = m.place + ((s.is_pool or s.is_fifo) and 0 or 1)
    line.start(m)
    numbers[i - 5] = call('HINCRBY', STATE, 'number', 1)
    m.number, m.count, m.first, m.mark = text(numbers[i - 5]), m.count + 1, m.first > 0 and m.first or now, 1
    hide(s, m, now + tonumber(ARGV[5]))
  end
end
line.save()
close(s)
return numbers
