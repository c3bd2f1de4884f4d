-- The times of keys that must not have an expiry, see expiry.py. Like expiries, they go by the server's own clock.
--
--   cqs:expiries  zset  keys, by when a sweep removes them; a shard's state stands for all keys of the shard

local EXPIRIES, NO_EXPIRY = 'cqs:expiries', -1
local clock = redis.call('TIME')
local clock_ms = clock[1] * 1000 + math.floor(clock[2] / 1000)

local function schedule_removal(key, ms)
  redis.call('PERSIST', key) -- A server out of memory lets a script go on once it has written.
  redis.call('ZADD', EXPIRIES, clock_ms + ms, key)
end
