-- The answers of takes by nodes, replayed to a node whose answer was lost:
--
--   replays   hash  node + slot -> request id and answer, see take.lua; BLANK -> when this hash began
--   replayed  hash  the previous one
--
-- Each lasts REPLAYS_TURN_MS, far longer than an answer is valid. So leftovers of an idle shard or of a node that has
-- ended disappear: a node keeps up to 256 answers of at most two kilobytes in each shard.

local function begun_of(word)
  return tonumber(word or '') or 0
end

-- The answer in this slot, if any, and when the current hash began.
local function find_answer(slot, replay)
  local found = call('HMGET', BASE .. 'replays', slot, BLANK)
  local begun = begun_of(found[2])
  return found[1] or (now - begun < replay and call('HGET', BASE .. 'replayed', slot)), begun
end

-- The records and receive numbers of an answer's tickets.
local function load_tickets(tickets)
  local addresses, numbers = {}, {}
  for at = 1, #tickets, 32 do
    addresses[#addresses + 1] = string.sub(tickets, at, at + 15)
    numbers[#numbers + 1] = text(tonumber(string.sub(tickets, at + 16, at + 31)))
  end
  return load(addresses), numbers
end

-- The records of a kept answer and when they were received, or nil when it is not this request's or is void.
local function load_answer(kept, request)
  if not kept or string.sub(kept, 1, #request + 1) ~= request .. ' ' then
    return nil
  end
  local received, ends, tickets = string.match(kept, '^(%d+) (%d+) (.*)$', #request + 2)
  if now >= tonumber(ends) then
    return nil
  end
  local messages, numbers = load_tickets(tickets)
  for i, m in ipairs(messages) do
    if not m or m.mark == 1 or not is_living(m, numbers[i]) then
      return nil
    end
  end
  return messages, tonumber(received)
end

-- Why a client's repeat is refused (changed|unfit), or nil if it is a replay or a new take. `asked` is its
-- "count_max,visibility_ms". The key "attempt:ID terms" holds "received_ms asked" and the receive count of each message.
local function find_refusal(request, asked)
  local kept, terms = call('GET', BASE .. 'attempt:' .. request), call('GET', BASE .. 'attempt:' .. request .. ' terms')
  if not (kept and terms) then
    return nil
  end
  local received, ends, tickets = string.match(kept, '^(%d+) (%d+) (.*)$', #request + 2)
  local next_term = string.gmatch(terms, '%S+')
  if next_term() ~= received or now >= tonumber(ends) then
    return nil
  end
  local is_changed, is_unfit = false, next_term() ~= asked
  local messages, numbers = load_tickets(tickets)
  for i, m in ipairs(messages) do
    local count = tonumber(next_term() or '') or math.huge
    if not m or m.count > count then
      is_changed = true
    elseif m.count < count or m.number ~= numbers[i] then
      return nil -- It was given back.
    elseif m.mark == 1 then
      is_changed = true
    elseif m.ends <= now then
      is_unfit = true
    end
  end
  return is_changed and 'changed' or is_unfit and 'unfit' or nil
end

local function turn_replays(s, begun)
  if now - begun >= REPLAYS_TURN_MS then
    call('UNLINK', BASE .. 'replayed')
    if call('EXISTS', BASE .. 'replays') == 1 then
      call('RENAME', BASE .. 'replays', BASE .. 'replayed')
    end
    call('HSET', BASE .. 'replays', BLANK, now)
    expire_with(s, BASE .. 'replays')
  end
end
