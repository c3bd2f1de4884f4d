-- The fast path of take (fast.lua): a node's own request, which is no repeat and meets no limit, on a shard without
-- delayed messages. It finds nothing, or only messages that were never received, of FIFO groups with none in flight.
-- Their leases end no sooner than the shard has work anyway.

local COUNT_MAX = 500
local count_max, request, replay, slot = ARGV[5] + 0, ARGV[10], ARGV[11], ARGV[12]
if delayed ~= '0' or ARGV[6] == '0' or ARGV[7] ~= retention or slot == '' or ARGV[14] ~= '0' then
  return nil
end
if ARGV[16] and ARGV[16] ~= '1' then
  return nil
end
local in_flight = call('ZCARD', BASE .. 'due') - 1
if count_max < 1 or count_max > COUNT_MAX or in_flight + count_max > ARGV[9] + 0 then
  return nil
end

local addresses, members, groups, busy
if is_fifo then
  addresses, members, groups, busy = { nil }, { nil }, { nil }, { nil, nil }
  for i, name in ipairs(call('ZRANGE', BASE .. 'groups', '0', ARGV[5])) do
    local room = count_max - #members
    if name == BLANK or room == 0 then
      break
    end
    local found = call('ZRANGEBYLEX', BASE .. 'fifo', '[' .. name .. '\0', '(' .. name .. '\1', 'LIMIT', '0', room)
    if #found == 0 or (in_flight > 0 and call('HEXISTS', BASE .. 'busy', name) == 1) then
      return nil
    end
    groups[i], busy[2 * i - 1], busy[2 * i] = name, name, #found
    for _, member in ipairs(found) do
      members[#members + 1], addresses[#addresses + 1] = member, string.sub(member, -16)
    end
  end
else
  addresses = call('LRANGE', BASE .. 'list', '0', string.format('%d', count_max - 1))
end
local count = #addresses

-- With nothing in flight, every kept answer is void.
if count > 0 or in_flight > 0 then
  local found = call('HMGET', BASE .. 'replays', slot, BLANK)
  local age = now - (tonumber(found[2] or '') or 0)
  local kept = found[1] or (in_flight > 0 and age < replay + 0 and call('HGET', BASE .. 'replayed', slot))
  if (kept and string.match(kept, '^%S+') == request) or (count > 0 and age >= REPLAYS_TURN_MS) then
    return nil
  end
end
if count == 0 then
  local is_waiting, node = ARGV[13] == '1', ARGV[4]
  if is_waiting and heard ~= node and not (heard == '+' and call('ZSCORE', BASE .. 'ears', node)) then
    return nil
  end
  return { now }
end

local ends, expired, is_seen = now + ARGV[6], now - retention, {}
if ends < vesting + 0 then
  return nil
end
-- An item with a place is no address, so it has no meta.
local metas = call('HMGET', BASE .. 'meta', unpack(addresses))
local earlier = call('HMGET', BASE .. 'hidden', unpack(addresses))
for i = 1, count do
  if not metas[i] or earlier[i] or is_seen[addresses[i]] then
    return nil
  end
  if metas[i] ~= metas[i - 1] and string.match(metas[i], '^%d+') - expired <= 0 then
    return nil
  end
  is_seen[addresses[i]] = true
end

if is_fifo then
  local locks = { nil, nil }
  for i = 1, count do
    locks[2 * i - 1], locks[2 * i] = '0', members[i]
  end
  call('ZREM', BASE .. 'groups', unpack(groups))
  call('ZREM', BASE .. 'fifo', unpack(members))
  call('ZREM', BASE .. 'ages', unpack(addresses))
  call('ZADD', BASE .. 'locks', unpack(locks))
  call('HSET', BASE .. 'busy', unpack(busy))
else
  call('LPOP', BASE .. 'list', ARGV[5])
end
local last_number = call('HINCRBY', STATE, 'number', string.format('%d', count)) - count
local bodies = call('HMGET', BASE .. 'body', unpack(addresses))
local ends_text, leases, dues, words = tostring(ends), { nil, nil }, { nil, nil }, { now, nil, nil, nil, nil }
local answer = { request .. ' ' .. now_text .. ' ' .. now + replay .. ' ', nil }
local lease_end, tens, zeros = ' 1 ' .. now_text .. ' 0 0', nil, nil
for i = 1, count do
  local digit = (last_number + i) % 10 -- Only every tenth number is formatted.
  if digit == 0 or not tens then
    tens = string.sub(string.format('%.0f', last_number + i), 1, -2)
    zeros = string.sub('000000000000000', #tens + 1)
  end
  local address, ones = addresses[i], string.char(48 + digit)
  local lease = ends_text .. ' ' .. tens .. ones .. lease_end
  leases[2 * i - 1], leases[2 * i] = address, lease
  dues[2 * i - 1], dues[2 * i] = ends_text, address
  words[4 * i - 2], words[4 * i - 1], words[4 * i], words[4 * i + 1] = address, metas[i], lease, bodies[i]
  answer[i + 1] = address .. zeros .. tens .. ones
end
call('HSET', BASE .. 'hidden', unpack(leases))
call('ZADD', BASE .. 'due', unpack(dues))
call('HSET', BASE .. 'replays', slot, table.concat(answer))
if ARGV[16] then
  local superseded
  -- include: keep_attempts
  words[#words + 1] = superseded and { 'r', 0, 0, {}, {}, 0, 0, 0, superseded, {}, -1 }
end
return words
