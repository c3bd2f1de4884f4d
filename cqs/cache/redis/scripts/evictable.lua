-- Estimates the bytes of the keys that have an expiry. Reads no value, and counts as no use of a key.
-- The sample is the first page of a SCAN: bounded work, and the same keys each time. Its largest keys stand only for
-- themselves, so the estimate errs low, and a rare large key does not make it jump.
-- ARGV: for each database its number, how many of its keys have an expiry, and how many keys to look at.

local LARGEST_SHARE, LARGEST_MIN = 0.1, 5
local total = 0
for i = 1, #ARGV, 3 do
  redis.call('SELECT', ARGV[i]) -- for this script only
  local sizes = {}
  for _, key in ipairs(redis.call('SCAN', 0, 'COUNT', ARGV[i + 2])[2]) do
    if redis.call('PTTL', key) >= 0 then
      sizes[#sizes + 1] = redis.call('MEMORY', 'USAGE', key) or 0
    end
  end
  table.sort(sizes)
  local usual = #sizes - math.max(LARGEST_MIN, LARGEST_SHARE * #sizes)
  for rank, size in ipairs(sizes) do
    total = total + size * (rank <= usual and ARGV[i + 1] / #sizes or 1)
  end
end
return math.floor(total)
