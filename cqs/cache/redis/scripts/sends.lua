-- include: generations
-- The records of sends to all queues of the server; cqs/cache/sends.py has their layout and these constants.
--
--   cqs:sends:0 to 4, cqs:repeats:0 and 1  hash  a call -> its items, each of which is an entry's byte and a record

local SIZE_AT, ADDRESS_AT, ATTEMPT_AT, RECORDS_MAX = 2, 3, 19, 16
local CALL_COST, ITEM_COST = 96, 4
local FIRSTS = { 'cqs:sends:0', 'cqs:sends:1', 'cqs:sends:2', 'cqs:sends:3', 'cqs:sends:4', period = 300000, divisor = 25 }
local REPEATS = { 'cqs:repeats:0', 'cqs:repeats:1', period = 3600000, divisor = 40 }
local byte = string.byte

-- Returns the items in a text as a list, and in a list for each entry.
local function split_items(text)
  local items, by_entry, at = {}, {}, 1
  while at <= #text do
    local entry, size = byte(text, at, at + SIZE_AT - 1)
    local item, own = string.sub(text, at, at + size), by_entry[entry] or {}
    items[#items + 1], own[#own + 1], by_entry[entry], at = item, item, own, at + size + 1
  end
  return items, by_entry
end

-- Appends the table's items of each call to `found`, by the call's position.
local function read_sends(t, calls, found)
  for _, name in ipairs(t) do
    local begun = call('HGET', name, 'begun')
    if begun and now - begun < 2 * t.period then
      for i, value in ipairs(call('HMGET', name, unpack(calls))) do
        found[i] = value and (found[i] or '') .. value or found[i]
      end
    end
  end
  return found
end

-- Adds a list of items for each call.
local function write_sends(t, calls, lists, budget)
  local begun, bytes = unpack(call('HMGET', t[1], 'begun', 'bytes'))
  if not begun or now - begun >= t.period or tonumber(bytes) >= math.floor(budget / t.divisor) then
    begin_generation(t, 2 * t.period)
    bytes = 0
  end
  local words = {}
  for i, known in ipairs(call('HMGET', t[1], unpack(calls))) do
    local value = known or ''
    local _, by_entry = split_items(value)
    for _, item in ipairs(lists[i]) do
      local own = by_entry[byte(item)] or {}
      if #own < RECORDS_MAX and not string.find(value, item, 1, true) then
        bytes = bytes + #item + ITEM_COST + (value == '' and CALL_COST or 0)
        value, own[#own + 1], by_entry[byte(item)] = value .. item, item, own
      end
    end
    if value ~= known then
      words[#words + 1], words[#words + 2] = calls[i], value
    end
  end
  call('HSET', t[1], 'bytes', bytes, unpack(words))
end

-- Adds the items of distinct calls, which ARGV has in turns from `first` on. Returns the set of the addresses that a
-- later attempt has overtaken.
local function add_sends(calls, first, budget)
  local repeated, overtaken = read_sends(REPEATS, calls, {}), {}
  local firsts, repeats = { calls = {} }, { calls = {} }
  for i, name in ipairs(calls) do
    local _, by_entry = split_items(repeated[i] or '')
    for _, item in ipairs((split_items(ARGV[first + 2 * i - 1]))) do
      local known, attempt = by_entry[byte(item)], byte(item, ATTEMPT_AT)
      for at = 1, known and #known < RECORDS_MAX and #known or 0 do
        if byte(known[at], ATTEMPT_AT) > attempt then
          overtaken[string.sub(item, ADDRESS_AT, ATTEMPT_AT - 1)] = true
        end
      end
      local lists = (known or attempt > 1) and repeats or firsts
      if lists.calls[#lists] ~= name then
        lists.calls[#lists + 1], lists[#lists + 1] = name, {}
      end
      table.insert(lists[#lists], item)
    end
  end
  if #firsts > 0 then
    write_sends(FIRSTS, firsts.calls, firsts, budget)
  end
  if #repeats > 0 then
    write_sends(REPEATS, repeats.calls, repeats, budget)
  end
  return overtaken
end
