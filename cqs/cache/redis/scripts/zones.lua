-- The line of a pool; cache/memory/zones.py explains it.
--
--   ready            zset  zone + priority + vesting time (13 digits) + address, all of score 0
--   leased delayed   zset  zone + address, likewise
--   ages             zset  ready messages (addresses) by sent_ms
--   keys             hash  zone + digest of a key -> the address that has it, or has reserved it
--   reserved         zset  the reserved ones, by when that ends
--
-- A message's `place` is its vesting time; 0 = when it was sent.

local function pool_line(s)
  local pointers = make_pointers()
  local line = { pointers = pointers }
  local AGES, KEYED, RESERVED = BASE .. 'ages', BASE .. 'keys', BASE .. 'reserved'
  local zone, taken, receives
  local visited = 0

  local function item_of(key, m)
    if not m.zone then
      local digest, code, tenant, rest = string.match(m.meta, '^%d+ (%d*)(%d) ([^/]*)(.*)$')
      m.zone, m.priority = tenant .. '\0' .. rest .. '\0', (tonumber(code) + 5) % 10
      m.key = digest ~= '' and m.zone .. digest
    end
    if key ~= READY then
      return m.zone .. m.address
    end
    return m.zone .. string.format('%.0f%013.0f', m.priority, m.place > 0 and m.place or sent_of(m)) .. m.address
  end

  local function add(key, m)
    call('ZADD', key, 0, item_of(key, m))
    if m.key and call('HSETNX', KEYED, m.key, m.address) == 0 and call('HGET', KEYED, m.key) == m.address then
      call('ZREM', RESERVED, m.key)
    end
    return m.zone
  end

  local function remove(key, m)
    call('ZREM', key, item_of(key, m))
    if m.key and call('HGET', KEYED, m.key) == m.address then
      call('HDEL', KEYED, m.key)
    end
    return m.zone
  end

  function line.join(messages)
    for _, m in ipairs(messages) do
      if (m.visible or 0) > 0 then
        m.place = m.visible
        call('HSET', HIDDEN, m.address, lease_text(m))
      end
      call('ZADD', AGES, sent_of(m), m.address)
      pointers.offer(add(READY, m))
    end
  end

  line.rejoin, line.fill = line.join, line.join

  function line.unlock(m)
    remove(LEASED, m)
  end

  function line.undo(m)
    line.unlock(m)
    line.join({ m })
  end

  function line.leave(m)
    call('ZREM', AGES, m.address)
    pointers.offer(remove(READY, m))
  end

  function line.start(m)
    add(LEASED, m)
    if m ~= taken then
      pointers.offer(m.zone)
    end
  end

  function line.finish(m)
    pointers.offer(remove(LEASED, m))
  end

  function line.delay(m)
    add(DELAYED, m)
  end

  function line.undelay(m)
    remove(DELAYED, m)
  end

  function line.close_turn()
    if not taken then
      return
    end
    if taken.count > receives then
      if visited == 0 then
        pointers.end_turn(zone)
      end
      visited = visited + 1
      pointers.count_delivery(s, zone)
    end
    taken = nil
    pointers.offer(zone)
  end

  function line.next()
    line.close_turn()
    if not (visited > 0 and visited < pointers.dequeue_max and pointers.can_serve(zone)) then
      zone, visited = pointers.head(), 0
      if not zone then
        return nil
      end
    end
    taken = load({ string.sub(first_of(READY, zone), -16) })[1]
    receives = taken.count
    call('ZREM', AGES, taken.address)
    remove(READY, taken)
    return { taken }
  end

  -- Returns as `close_windows`.
  function line.end_deadlines(limit)
    local keys = call('ZRANGEBYSCORE', RESERVED, '-inf', now, 'LIMIT', 0, limit)
    call_many('ZREM', RESERVED, keys)
    call_many('HDEL', KEYED, keys)
    return pointers.close_windows(s, limit)
  end

  function line.next_deadline()
    local at = NEVER
    for _, key in ipairs({ WINDOWS, RESERVED }) do
      local first = call('ZRANGE', key, 0, 0, 'WITHSCORES')
      at = first[1] == BLANK and at or math.min(at, tonumber(first[2]))
    end
    return at
  end

  function line.standing()
    return call('ZCARD', READY) - 1
  end

  local function zero()
    return 0
  end

  line.head = head_by_age
  line.end_fill, line.save, line.groups_in_flight, line.noisy_groups = zero, zero, zero, zero
  return line
end
