-- include: common sends
-- Adds records of sends, or only looks their keys up.
-- Keys: those of sends.lua.
-- ARGV: keys and records in turns, whether to add them 0|1, the budget for contents. Returns all records of each key.

if ARGV[6] == '1' then
  local keys, records = split_sends(ARGV[5])
  add_sends(keys, records, ARGV[7])
end
local keys, reply = split_sends(ARGV[5]), {}
local found = read_sends(FIRSTS, keys, read_sends(REPEATS, keys, {}))
for i, key in ipairs(keys) do
  reply[i] = found[key] or ''
end
return reply
