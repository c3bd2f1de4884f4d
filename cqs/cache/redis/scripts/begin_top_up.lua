-- include: common shard
-- Gives a ready, partial shard to one top-up.
-- Keys: state, pending.
-- ARGV: token. Returns {start, count, notes} of the overflow, or nothing.

use(KEYS[1])
local s = open()
if not s or not s.is_ready or not s.check then
  return {}
end
-- include: overflow
local o = read_skips()
if now < o.leased and o.leased <= now + TOP_UP_LEASE_MS then
  return {}
end
local overflow = to_overflow(o)
o = make_skips(overflow[1], overflow[2], overflow[3], o.has_loaded)
o.token, o.leased = ARGV[5], now + TOP_UP_LEASE_MS
write_skips(o)
return overflow
