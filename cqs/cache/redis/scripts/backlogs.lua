-- include: common shard
-- A page of a pool's tenants or zones, by name. Changes nothing.
-- Keys: state, and the pool's.
-- ARGV: prefix of the paths, after, limit, is_zone 1|0, how many of a tenant's zones to look at for its oldest message.
-- Returns {path, ready, in flight, delayed, earliest vesting time ('' = none)} for each.

local prefix, after, limit, is_zone = ARGV[5], ARGV[6], tonumber(ARGV[7]), ARGV[8] == '1'

use(KEYS[1])
local s = open()
if not s or not s.is_pool then
  return {}
end
-- include: pointers
local pointers = make_pointers()

local function oldest_of(path)
  local first, oldest = first_of(READY, path), NEVER
  if not first then
    return ''
  end
  local zones = is_zone and {} or pointers.list_zones(path, tonumber(ARGV[9]))
  zones[#zones + 1] = cut_zone(first)
  for _, zone in ipairs(zones) do
    local item = first_of(READY, zone)
    while item do
      oldest = math.min(oldest, tonumber(string.sub(item, #zone + 2, #zone + 14)))
      item = first_of(READY, zone, string.sub(item, 1, #zone + 1) .. '\255')
    end
  end
  return text(oldest)
end

local found = {}
while #found < limit do
  local lowest
  for _, key in ipairs({ READY, LEASED, DELAYED }) do
    local item = first_of(key, prefix, after)
    lowest = item and (not lowest or is_before(item, lowest)) and item or lowest
  end
  if not lowest then
    break
  end
  local path = is_zone and cut_zone(lowest) or cut_tenant(lowest)
  found[#found + 1] = { path, count_of(READY, path), count_of(LEASED, path), count_of(DELAYED, path), oldest_of(path) }
  after = path .. '\255'
end
return found
