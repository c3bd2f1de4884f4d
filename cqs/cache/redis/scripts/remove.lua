-- include: common
-- Removes messages in any state, and leaves a tombstone for each, known or not. While the shard fills, all tombstones
-- are kept; otherwise those past their time or beyond TOMBSTONES_MAX are swept now and then.
-- A server that is short of memory keeps fewer. Until the others would have ended (`bare`), puts then keep no
-- contents, so that a receive finds out from the store if a late put has brought a deleted message back.
-- Keys: all of the shard but list and late.
-- ARGV: capacity (0 = none), addresses. Returns how many were known.

local core = call('HGET', KEYS[1], 'core')
local function try_fast_path()
  -- include: fast fast_remove
end
local reply = core and try_fast_path()
if reply then
  return reply
end

-- include: shard tombstones
local TOMBSTONES_MIN = 1000

use(KEYS[1])
local s = core and open(core)
if not s then
  -- include: pops
  local known = 0
  for _, m in ipairs((load_pops({ unpack(ARGV, 6) }))) do
    known = known + call('HDEL', META, m.address)
  end
  return known
end
local TOMB = BASE .. 'tomb'
local addresses = { unpack(ARGV, 6) }
local count = 0
if s.is_fifo or s.is_pool or s.is_fair or s.delayed > 0 then
  -- include: transitions order
  local known, is_seen, are_in_flight = {}, {}, true
  for _, m in ipairs(load(addresses)) do
    if m and not is_seen[m.address] then
      known[#known + 1], is_seen[m.address], are_in_flight = m, true, are_in_flight and m.ends > 0
    end
  end
  count = #known
  if s.is_fifo and are_in_flight and count > 0 then
    forget(addresses)
    line.finish_all(known)
  else
    for _, m in ipairs(known) do
      remove(s, line, m, m.ends == 0 and call('ZSCORE', DUE, m.address))
    end
  end
  line.save()
  s.freed = (s.is_fifo or (s.is_pool and line.pointers.entered > 0)) and count or 0
else
  count = call('HDEL', META, unpack(addresses))
  if count > 0 then
    call('HDEL', HIDDEN, unpack(addresses))
    call('ZREM', DUE, unpack(addresses))
    call('HDEL', BODY, unpack(addresses))
  end
end

local words = {}
for _, address in ipairs(addresses) do
  words[#words + 1] = now
  words[#words + 1] = address
end
local unknown = call('ZADD', TOMB, unpack(words)) - count
if s.check and s.is_ready and unknown > 0 then
  call('HINCRBY', STATE, 'change', -unknown)
end
local excess = ARGV[5] ~= '0' and s.is_ready and call('ZCARD', TOMB) - math.max(TOMBSTONES_MIN, tonumber(ARGV[5])) or 0
if excess > 0 then
  call('ZREMRANGEBYRANK', TOMB, 0, math.min(excess, SWEEP_MAX) - 1)
  call('HSET', STATE, 'bare', text(now + TOMBSTONE_MS))
end
if now % SWEEP_EVERY_MS == 0 then
  sweep_tombs(s, SWEEP_MAX)
end
close(s)
return count
