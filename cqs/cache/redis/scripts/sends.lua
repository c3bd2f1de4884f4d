-- The records of sends to all queues of the server; cqs/cache/sends.py has their layout and these constants.
--
--   cqs:sends:0 cqs:sends:1 cqs:repeats:0 cqs:repeats:1  hash  key -> its records; BLANK -> "number began_ms bytes"
--
-- Each hash is a generation, and the one with the higher number is the newer.

local KEY_BYTES, RECORD_BYTES, ATTEMPT_AT, FULL_BYTES = 24, 38, 17, 16 * 38
local KEY_COST, RECORD_COST = 96, 48
local FIRSTS = { 'cqs:sends:0', 'cqs:sends:1', period = 300000, divisor = 10 }
local REPEATS = { 'cqs:repeats:0', 'cqs:repeats:1', period = 3600000, divisor = 40 }

-- Appends the table's records of each key to `found`, by key.
local function read_sends(t, keys, found)
  if call('EXISTS', t[1], t[2]) > 0 then
    for _, name in ipairs(t) do
      local values = call('HMGET', name, BLANK, unpack(keys))
      if values[1] and now - string.match(values[1], ' (%d+)') < 2 * t.period then
        for i, key in ipairs(keys) do
          if values[i + 1] and not string.find(found[key] or '', values[i + 1], 1, true) then
            found[key] = (found[key] or '') .. values[i + 1]
          end
        end
      end
    end
  end
  return found
end

-- Returns the generation that takes new records, the fixed part of its head, and its bytes.
local function open_generation(t, budget)
  local number, began, used = 0, 0, 0
  for i = 1, 2 do
    local n, b, u = string.match(call('HGET', t[i], BLANK) or '0 0 0', '^(%d+) (%d+) (%d+)$')
    if tonumber(n) > tonumber(number) then
      number, began, used = n, b, tonumber(u)
    end
  end
  if number ~= 0 and now - began < t.period and used < math.floor(budget / t.divisor) then
    return t[number % 2 + 1], number .. ' ' .. began, used
  end
  local name, head = t[(number + 1) % 2 + 1], string.format('%d %s', number + 1, now_text)
  call('HSET', name, BLANK, head .. ' 0') -- A full server refuses this. After the UNLINK it would refuse nothing.
  call('UNLINK', name)
  call('HSET', name, BLANK, head .. ' 0')
  if #RUN > 16 then -- see swept.lua
    -- include: expiries
    schedule_removal(name, 2 * t.period)
  else
    call('PEXPIRE', name, 2 * t.period)
  end
  return name, head, 0
end

local function write_sends(t, keys, records, budget)
  local name, head, used = open_generation(t, budget)
  local values, written, words = call('HMGET', name, unpack(keys)), {}, { nil, nil }
  for i, key in ipairs(keys) do
    local known, value = written[key] or values[i], nil
    if not known then
      value, used = records[i], used + KEY_COST + RECORD_COST
    elseif #known < FULL_BYTES and not string.find(known, records[i], 1, true) then
      value, used = known .. records[i], used + RECORD_COST
    end
    if value then
      local at = #words
      written[key], words[at + 1], words[at + 2] = value, key, value
    end
  end
  call('HSET', name, BLANK, string.format('%s %d', head, used), unpack(words))
end

-- Returns the keys and the records in a text that has them in turns.
local function split_sends(keyed)
  local keys, records, size, sub = { nil }, { nil }, KEY_BYTES + RECORD_BYTES, string.sub
  for i = 1, #keyed / size do
    local last = i * size
    keys[i], records[i] = sub(keyed, last - size + 1, last - RECORD_BYTES), sub(keyed, last - RECORD_BYTES + 1, last)
  end
  return keys, records
end

-- Adds records. Returns the set of the addresses that a later attempt has overtaken, or nil if no key is a repeat's.
local function add_sends(keys, records, budget)
  local repeated, byte = read_sends(REPEATS, keys, {}), string.byte
  local overtaken, repeat_keys, repeat_records
  for i = #keys, 1, -1 do
    local known, attempt = repeated[keys[i]], byte(records[i], ATTEMPT_AT)
    if known or attempt > 1 then
      overtaken, repeat_keys, repeat_records = overtaken or {}, repeat_keys or {}, repeat_records or {}
      for at = ATTEMPT_AT, known and #known < FULL_BYTES and #known or 0, RECORD_BYTES do
        if byte(known, at) > attempt then
          overtaken[string.sub(records[i], 1, ATTEMPT_AT - 1)] = true
        end
      end
      table.insert(repeat_keys, 1, table.remove(keys, i))
      table.insert(repeat_records, 1, table.remove(records, i))
    end
  end
  if #keys > 0 then
    write_sends(FIRSTS, keys, records, budget)
  end
  if overtaken then
    write_sends(REPEATS, repeat_keys, repeat_records, budget)
  end
  return overtaken
end
