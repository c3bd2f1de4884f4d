-- include: expiries
-- Reads and writes the strings that the regular check of a server refreshes (incarnation.py), under either policy.

-- The value and the ms that it has left, or false if the key is missing or past its time.
local function read_key(key)
  local left = redis.call('PTTL', key)
  local due = left == NO_EXPIRY and redis.call('ZSCORE', EXPIRIES, key)
  if due and due - clock_ms <= 0 then
    return false
  end
  return redis.call('GET', key), due and due - clock_ms or left
end

local function write_key(key, value, ms, is_swept)
  if is_swept then
    schedule_removal(key, ms)
    redis.call('SET', key, value)
  else
    redis.call('DEL', key) -- After this, even a full server allows the SET.
    redis.call('SET', key, value, 'PX', ms)
  end
end
