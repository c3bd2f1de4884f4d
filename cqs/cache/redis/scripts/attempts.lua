-- The recent receives of SDKs, on all shards of the server. cqs/cache/memory/attempts.py explains the rules.
--
--   cqs:receives      hash  an invocation's key -> a byte each for holder, newest and outstanding, "ends_ms ", and
--                           tickets as in take.lua
--   cqs:receives:old  hash  the previous generation, see generations.lua
--
-- A hash lasts five minutes, or until it has half of the bytes that both may have.

local RECEIVES, OLD_RECEIVES = 'cqs:receives', 'cqs:receives:old'

-- Returns the record of a call or false, and the two figures of the current hash.
local function read_call(key)
  local found = call('HMGET', RECEIVES, key, 'begun', 'bytes')
  return found[1] or call('HGET', OLD_RECEIVES, key), found[2], found[3]
end

local function write_call(key, kept, begun, bytes, bytes_max)
  local WINDOW_MS, FIELD_BYTES = 300000, 96
  local size = FIELD_BYTES + #key + #kept
  if begun and now - begun < WINDOW_MS and 2 * (bytes + size) <= tonumber(bytes_max) then
    return call('HSET', RECEIVES, key, kept, 'bytes', string.format('%d', bytes + size))
  end
  -- include: generations
  begin_generation({ RECEIVES, OLD_RECEIVES }, 2 * WINDOW_MS)
  call('HSET', RECEIVES, key, kept, 'bytes', size)
end
