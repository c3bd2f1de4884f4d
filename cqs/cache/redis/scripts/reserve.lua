-- include: common shard
-- Reserves, releases and looks up keys of a ready pool.
-- Keys: state, keys, reserved, cqs:vesting.
-- ARGV: how long a reservation lasts, then for each: key, address ('' = none), address to replace ('' = none). Returns
-- the address that has each key now ('' = none), or nothing unless the shard is a ready, whole pool.

local ends = now + tonumber(ARGV[5])

use(KEYS[1])
local s = open()
if not s or not s.is_pool or not s.is_ready or s.check then
  return {}
end
local KEYED, RESERVED, owners = BASE .. 'keys', BASE .. 'reserved', {}
for i = 6, #ARGV, 3 do
  local key, address = ARGV[i], ARGV[i + 1]
  if call('HGET', KEYED, key) == ARGV[i + 2] then
    call('HDEL', KEYED, key)
    call('ZREM', RESERVED, key)
  end
  if address ~= '' and call('HEXISTS', KEYED, key) == 0 then
    call('HSET', KEYED, key, address)
    call('ZADD', RESERVED, ends, key)
    expect(s, ends)
  end
  owners[#owners + 1] = call('HGET', KEYED, key) or ''
end
close(s)
return owners
