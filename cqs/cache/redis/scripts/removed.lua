-- include: common shard tombstones
-- The addresses that a tombstone keeps out. Changes nothing.
-- Keys: state, tomb.
-- ARGV: addresses.

use(KEYS[1])
local s, found = open(), {}
for i, score in ipairs(s and call('ZMSCORE', BASE .. 'tomb', unpack(ARGV, 5)) or {}) do
  if is_kept_out(s, score) then
    found[#found + 1] = ARGV[4 + i]
  end
end
return found
