-- include: common
-- Takes or releases the lock of a shard's queue. The shard need not be present.
-- Keys: lock, a string "token ends_ms" with an expiry of its own. A server may evict it: its holder then finds it lost.
-- ARGV: token, how long to hold it (0 = release). Returns 1 if it was taken, or was still the token's when released.

local key, token, hold = string.sub(KEYS[1], 1, -6) .. 'lock', ARGV[5], tonumber(ARGV[6])
local holder, ends = string.match(call('GET', key) or '0 0', '^(%d+) (%d+)$')
if holder ~= token and (hold == 0 or (now < tonumber(ends) and tonumber(ends) <= now + hold)) then
  return 0
end
call('DEL', key) -- After this, even a full server allows the write.
if hold > 0 then
  call('SET', key, token .. ' ' .. now + hold, 'PX', hold)
end
return 1
