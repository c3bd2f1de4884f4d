-- include: common sends
-- Adds records of sends, or only looks their calls up.
-- Keys: those of sends.lua.
-- ARGV: whether to add them 0|1, the budget for contents, calls and their items in turns. Returns all items of each call.

local calls, found = {}, {}
for i = 7, #ARGV, 2 do
  calls[#calls + 1], found[#found + 1] = ARGV[i], ''
end
if ARGV[5] == '1' then
  add_sends(calls, 7, ARGV[6])
end
return read_sends(FIRSTS, calls, read_sends(REPEATS, calls, found))
