-- include: expiries
-- Removes keys that are due, and all those of a shard in one step. A key with an expiry was written under another policy
-- since, and stays.
-- Keys: cqs:expiries, and those named there.
-- ARGV: how many keys to look at, then the names of a shard's keys. Returns 1 if more may be due, else 0.

local looks_left = tonumber(ARGV[1])

local function remove(key)
  looks_left = looks_left - 1
  if redis.call('PTTL', key) == NO_EXPIRY then
    redis.call('UNLINK', key)
  end
end

for _, key in ipairs(redis.call('ZRANGEBYSCORE', EXPIRIES, '-inf', clock_ms, 'LIMIT', 0, looks_left)) do
  local base = string.match(key, '^(cqs:{[^}]*}:)state$')
  if base then
    for i = 2, #ARGV do
      remove(base .. ARGV[i])
    end
  else
    remove(key)
  end
  redis.call('ZREM', EXPIRIES, key)
  if looks_left <= 0 then
    return 1
  end
end
return 0
