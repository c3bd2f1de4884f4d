-- Estimates the bytes of the keys that have an expiry, from random keys. Reads no value, and counts as no use of a key.
-- ARGV: for each database its number, how many of its keys have an expiry, and how many keys to draw.

local total = 0
for i = 1, #ARGV, 3 do
  redis.call('SELECT', ARGV[i]) -- for this script only
  local bytes, count = 0, 0
  for _ = 1, tonumber(ARGV[i + 2]) do
    local key = redis.call('RANDOMKEY')
    if key and redis.call('PTTL', key) >= 0 then
      bytes, count = bytes + (redis.call('MEMORY', 'USAGE', key) or 0), count + 1
    end
  end
  total = total + ARGV[i + 1] * bytes / math.max(1, count)
end
return math.floor(total)
