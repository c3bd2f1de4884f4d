-- include: common shard
-- Makes the shard absent. Receive numbers of its next life start above its own. Kept answers become void by themselves:
-- their leases are gone.
-- Keys: all of the shard, cqs:vesting, cqs:number.
-- ARGV: the name in cqs:vesting, keeps_pops 1|0 (see pops.lua).

use(KEYS[1])
local number = open() and tonumber(call('HGET', STATE, 'number'))
-- include: pops
local kept = ARGV[6] == '1' and load_pops(call('HKEYS', POPS)) or {}
call('UNLINK', unpack(all_keys(true)))
for _, m in ipairs(kept) do
  call('HSET', META, m.address, m.meta)
  call('HSET', HIDDEN, m.address, lease_text(m))
  write_pop(m.address, m.number)
end
extend_pops()
if number then
  local floor = tonumber(call('GET', 'cqs:number') or '0')
  call('SET', 'cqs:number', text(math.max(floor, number)))
  expire('cqs:number', KEEP)
end
call('ZREM', VESTING, ARGV[5], string.sub(ARGV[5], 1, -2) .. 'p')
if IS_SWEPT and #kept == 0 then
  call('ZREM', 'cqs:expiries', STATE)
end
if IS_SWEPT and call('EXISTS', VESTING) == 0 then
  call('ZREM', 'cqs:expiries', VESTING)
end
return 1
