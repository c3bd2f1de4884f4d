-- The fast path of remove (fast.lua): a shard without delayed messages, on a server that has enough memory. The
-- messages of a FIFO shard are all in flight.

if delayed ~= '0' or ARGV[5] ~= '0' then
  return nil
end
local addresses = { unpack(ARGV, 6) }
if is_fifo then
  local groups, members, is_seen = { nil }, { nil }, {}
  local metas = call('HMGET', BASE .. 'meta', unpack(addresses))
  local leases = call('HMGET', BASE .. 'hidden', unpack(addresses))
  for i, address in ipairs(addresses) do
    if not metas[i] or not leases[i] or string.sub(leases[i], 1, 2) == '0 ' or is_seen[address] then
      return nil
    end
    local sequence, name = string.match(metas[i], '^%d+ (%d+) (.*)$')
    groups[i], members[i], is_seen[address] = name, name .. '\0' .. sequence .. '\0' .. address, true
  end

  -- include: fast_groups taken
  local from = 1
  for i, name in ipairs(groups) do
    if name ~= groups[i + 1] then
      call('ZREM', BASE .. 'locks', unpack(members, from, i))
      local lock
      if call('HINCRBY', BASE .. 'busy', name, from - i - 1) == 0 then
        call('HDEL', BASE .. 'busy', name)
      else
        lock = first_of(BASE .. 'locks', name)
      end
      local first = first_of(BASE .. 'fifo', name, lock)
      if first and (not lock or was_taken(first)) then
        enter(name)
      elseif not lock then
        call('ZREM', BASE .. 'groups', name)
      end
      from = i + 1
    end
  end
end

local count, tombstones = call('HDEL', BASE .. 'meta', unpack(addresses)), { nil, nil }
if count > 0 then
  call('HDEL', BASE .. 'hidden', unpack(addresses))
  call('ZREM', BASE .. 'due', unpack(addresses))
  call('HDEL', BASE .. 'body', unpack(addresses))
end
for i = 1, #addresses do
  tombstones[2 * i - 1], tombstones[2 * i] = now_text, addresses[i]
end
call('ZADD', BASE .. 'tomb', unpack(tombstones))
if now % SWEEP_EVERY_MS == 0 then
  -- include: tombstones
  sweep_tombs({ is_ready = true }, SWEEP_MAX)
end
if is_fifo then
  -- include: fast_notify
end
return count
