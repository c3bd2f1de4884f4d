-- include: common shard
-- Makes a message of a pool delayed: one in flight by its current lease or, with receive number 0, one that is not in
-- flight, for at least as long as it was.
-- Keys: state, meta, hidden, due, the line's, cqs:vesting.
-- ARGV: address, receive number, until, is_counted 1|0. Returns done|gone|stale; gone also unless the shard is a pool.

local address, number, ends = ARGV[5], ARGV[6], tonumber(ARGV[7])

use(KEYS[1])
local s = open()
local m = s and s.is_pool and load({ address })[1]
if not m then
  return 'gone'
end
if (number == '0' and m.ends > 0) or (number ~= '0' and not is_living(m, number)) then
  return 'stale'
end
-- include: order
local due = call('ZSCORE', DUE, address)
call('ZREM', DUE, address)
if due and m.ends == 0 then
  ends = math.max(ends, tonumber(due))
else
  if due then
    line.finish(m)
    m.ends, m.first, m.count = 0, 0, math.max(0, m.count - (ARGV[8] == '1' and 0 or 1))
    call('HSET', HIDDEN, address, lease_text(m))
  else
    line.leave(m)
  end
  line.delay(m)
  s.delayed, s.is_changed = s.delayed + 1, true
end
call('ZADD', DUE, ends, address)
expect(s, ends)
s.freed = math.min(1, line.pointers.entered)
close(s)
return 'done'
