-- The fast path of put (fast.lua): new, ready messages that fit the window, on a server that has enough memory. They
-- expire no sooner than the shard has work anyway, and those of a FIFO shard come in order.

if (ARGV[5] ~= '' and ARGV[5] ~= state[1]) or ARGV[7] ~= '0' or (state[3] and now < tonumber(state[3])) then
  return nil
end
local META, count, sent_min = BASE .. 'meta', (#ARGV - 7) / 4, vesting - retention
if count == 0 or (ARGV[6] ~= '0' and call('HLEN', META) - 1 + count > ARGV[6] + 0) then
  return nil
end

local addresses, metas, bodies, is_seen = { nil }, { nil, nil }, { nil, nil }, {}
local groups, members, ages, top = is_fifo and { nil }, is_fifo and { nil, nil }, is_fifo and { nil, nil }, ''
local parsed, sent, sequence, group
for i = 1, count do
  local address, standing, meta, body = unpack(ARGV, 4 * i + 4, 4 * i + 7)
  if meta ~= parsed then
    parsed, sent, sequence, group = meta, string.match(meta, '^(%d+) (%d+) (.*)$')
    if sent - sent_min < 0 then
      return nil
    end
  end
  if standing ~= '0' or is_seen[address] then
    return nil
  end
  if is_fifo and sequence > top then
    groups[i], top = group, sequence
    members[2 * i - 1], members[2 * i] = '0', group .. '\0' .. sequence .. '\0' .. address
    ages[2 * i - 1], ages[2 * i] = sent, address
  elseif is_fifo or group ~= '' then
    return nil
  end
  addresses[i], is_seen[address] = address, true
  metas[2 * i - 1], metas[2 * i] = address, meta
  if body ~= '' then
    local at = #bodies
    bodies[at + 1], bodies[at + 2] = address, body
  end
end
local known, removed = call('HMGET', META, unpack(addresses)), call('ZMSCORE', BASE .. 'tomb', unpack(addresses))
for i = 1, count do
  if known[i] or removed[i] then
    return nil
  end
end

call('HSET', META, unpack(metas))
if #bodies > 0 then
  call('HSET', BASE .. 'body', unpack(bodies))
end
if is_fifo then
  -- include: fast_groups
  if top > (state[2] or '') then
    call('HSET', STATE, 'top', top)
  end
  call('ZADD', BASE .. 'fifo', unpack(members))
  call('ZADD', BASE .. 'ages', unpack(ages))
  local is_offered = {}
  for _, name in ipairs(groups) do
    if not is_offered[name] then
      is_offered[name] = true
      if not first_of(BASE .. 'locks', name) then
        enter(name)
      end
    end
  end
elseif call('RPUSH', BASE .. 'list', unpack(addresses)) == count and #RUN <= 16 then -- see swept.lua
  call('PEXPIRE', BASE .. 'list', expires - now + AFTER_STATE_MS)
end
-- include: fast_notify
return 'r'
