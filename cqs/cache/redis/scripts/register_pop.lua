-- include: common shard
-- Registers the leases of a pop, if all are current; see pops.lua. Sweeps void registrations now and then.
-- Keys: state, meta, hidden, pops.
-- ARGV: address and receive number of each. Returns 1, or 0 when nothing was registered.

local SWEEP_EVERY = 64

use(KEYS[1])
local s = open()
if not (s and s.is_ready) then
  return 0
end
local addresses = {}
for i = 5, #ARGV, 2 do
  addresses[#addresses + 1] = ARGV[i]
end
for i, m in ipairs(load(addresses, true)) do
  if not is_living(m, ARGV[4 + 2 * i]) then
    return 0
  end
end
-- include: pops
call_many('HDEL', POPS, addresses) -- A server out of memory lets a script go on once it has written.
if call('HLEN', POPS) % SWEEP_EVERY + #addresses >= SWEEP_EVERY then
  local _, void = load_pops(call('HKEYS', POPS))
  call_many('HDEL', POPS, void)
end
for i = 5, #ARGV, 2 do
  write_pop(ARGV[i], ARGV[i + 1])
end
expire_with(s, POPS)
return 1
