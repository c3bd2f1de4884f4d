-- include: common shard
-- A page of the items of a pool's sets. Changes nothing.
-- Keys: state, ready, leased, delayed.
-- ARGV: prefix of the paths, after, limit, then the states. Returns the items.

local limit = tonumber(ARGV[7])

use(KEYS[1])
local s = open()
if not s or not s.is_pool then
  return {}
end
-- include: pointers
local SETS, found = { ready = READY, in_flight = LEASED, delayed = DELAYED }, {}
for i = 8, #ARGV do
  for _, item in ipairs(page_of(SETS[ARGV[i]], ARGV[5], ARGV[6], limit + 1)) do
    if item ~= BLANK and #found < limit then
      found[#found + 1] = item
    end
  end
end
return found
