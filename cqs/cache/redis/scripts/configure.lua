-- include: common shard
-- Gives a pool newer settings. Tenants whose own limits changed line up anew, and the first zones with messages in flight
-- are offered again.
-- Keys: state, and the pool's.
-- ARGV: version, the state's field `pool`, how many zones to offer, then the items of `limits`. Returns 0 if the shard is
-- of the other kind (version 0 = no pool), else 1.

local version, offers = tonumber(ARGV[5]), tonumber(ARGV[7])

use(KEYS[1])
local s = open()
if not s or not s.is_pool or version == 0 then
  return (not s or s.is_pool == (version > 0)) and 1 or 0
end
if version <= tonumber(string.match(call('HGET', STATE, 'pool'), '^%d+')) then
  return 1
end
-- include: pointers
call('HDEL', STATE, BLANK) -- a server out of memory accepts writes after this one
call('HSET', STATE, 'pool', ARGV[6])
local is_wanted, changed = { [BLANK] = true }, {}
for i = 8, #ARGV do
  is_wanted[ARGV[i]] = true
  if call('ZADD', LIMITS, 0, ARGV[i]) == 1 then
    changed[#changed + 1] = cut_tenant(ARGV[i])
  end
end
for _, item in ipairs(call('ZRANGE', LIMITS, 0, -1)) do
  if not is_wanted[item] then
    call('ZREM', LIMITS, item)
    changed[#changed + 1] = cut_tenant(item)
  end
end
table.sort(changed, is_before)
local pointers = make_pointers()
for _, tenant in ipairs(changed) do
  pointers.line_up_anew(tenant)
end
local after = ''
for _ = 1, offers do
  local item = first_of(LEASED, '', after)
  if not item then
    break
  end
  pointers.offer(cut_zone(item))
  after = cut_zone(item) .. '\255'
end
s.freed = pointers.entered
close(s)
return 1
