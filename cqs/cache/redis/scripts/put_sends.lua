-- Records the sends of a put (sends.lua), and removes their arguments. Usually they are first attempts at unknown calls,
-- and the newest generation has room: then their items are written as they came.
-- ARGV ends with: calls and their items in turns, the number of those words, their cost in bytes ('' unless all are
-- first attempts), the budget for contents.

local NEWEST, PERIOD_MS, DIVISOR, ITEMS_BYTES_MAX = 'cqs:sends:0', 300000, 25, 400
local last = #ARGV - 3
local first, cost, budget = last + 1 - ARGV[last + 1], ARGV[last + 2], ARGV[last + 3]
local calls, count = { nil }, (last + 1 - first) / 2
for i = 1, count do
  calls[i] = ARGV[first + 2 * i - 2]
end

local found = call('HMGET', NEWEST, 'begun', 'bytes', unpack(calls))
local bytes = found[1] and found[2] + 0
local is_usual = bytes and cost ~= '' and now - found[1] < PERIOD_MS and (bytes + 1) * DIVISOR <= budget + 0
for i = 1, count do
  is_usual = is_usual and not found[i + 2] and #ARGV[first + 2 * i - 1] <= ITEMS_BYTES_MAX
end
if is_usual and call('EXISTS', 'cqs:repeats:0', 'cqs:repeats:1') > 0 then
  local newer, older = call('HMGET', 'cqs:repeats:0', unpack(calls)), call('HMGET', 'cqs:repeats:1', unpack(calls))
  for i = 1, count do
    is_usual = is_usual and not newer[i] and not older[i]
  end
end

if is_usual then
  call('HSET', NEWEST, 'bytes', string.format('%d', bytes + cost), unpack(ARGV, first, last))
else
  -- include: sends
  local overtaken = add_sends(calls, first, budget)
  for i = 8, first - 1, 4 do
    if overtaken[ARGV[i]] then
      ARGV[i + 2], ARGV[i + 3] = string.gsub(ARGV[i + 2], '^0(%d)', '%1'), '' -- see codec.py
    end
  end
end
for i = last + 3, first, -1 do
  ARGV[i] = nil
end
