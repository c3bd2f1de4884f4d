-- include: common attempts
-- Forgets what these attempts have taken, unless another has taken since.
-- Keys: cqs:receives, cqs:receives:old.
-- ARGV: as for the calls of SDKs in take.lua.

call('HDEL', RECEIVES, '') -- After this, even a full server allows the writes.
for i = 8, #ARGV do
  local kept, begun, bytes = read_call(ARGV[i])
  if kept and string.byte(kept) == tonumber(ARGV[6]) then
    write_call(ARGV[i], '\0' .. string.sub(kept, 2, 3) .. '0 ', begun, bytes, ARGV[5])
  end
end
return 1
