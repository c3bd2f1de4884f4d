-- include: common shard transitions
-- Puts a ready or in-flight message in flight under a lease that was given from the store. Not for a FIFO shard.
-- Keys: state, meta, hidden, due, the line's, cqs:vesting.
-- ARGV: address, the receive number that it must have, then the lease: receive number, until, receive count, first
-- receive. Returns done|gone|stale.

local address, number, ends = ARGV[5], ARGV[7], math.max(now, tonumber(ARGV[8]))

use(KEYS[1])
local s = open()
local m = s and load({ address })[1]
if not m then
  return 'gone'
end
if s.is_fifo or m.number ~= ARGV[6] or (m.ends == 0 and call('ZSCORE', DUE, address)) then
  return 'stale'
end
-- include: order
if m.ends == 0 then
  line.leave(m)
  m.place = m.place + (s.is_pool and 0 or 1)
  line.start(m)
end
m.number, m.count, m.first, m.mark = number, tonumber(ARGV[9]), tonumber(ARGV[10]), 1
hide(s, m, ends)
if tonumber(number) > tonumber(call('HGET', STATE, 'number')) then
  call('HSET', STATE, 'number', number)
end
line.save()
close(s)
return 'done'
