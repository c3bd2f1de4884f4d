-- Whose turn it is in a pool; cache/memory/pointers.py explains it. Tenants and zones are paths, see cache/paths.py.
--
--   line     zset  turn + tenant, by virtual time        zones    zset  tenant + turn + rest of the zone, all of score 0
--   turns    hash  tenant or zone -> its turn            windows  zset  tenants, by the end of their rate's window
--   spent    hash  tenant -> its last slot, negative     limits   zset  tenant + "weight concurrency rate paused",
--                  unless its window holds it                           each - if it is the default; all of score 0
-- In the state: pool = "version dequeue_max zone_concurrency tenant_concurrency tenant_rate"; turn, the last one given
-- out; time, the virtual time of the tenant that was served last.

local READY, LEASED, DELAYED = BASE .. 'ready', BASE .. 'leased', BASE .. 'delayed'
local LINE, ZONES, TURNS = BASE .. 'line', BASE .. 'zones', BASE .. 'turns'
local WINDOWS, SPENT, LIMITS = BASE .. 'windows', BASE .. 'spent', BASE .. 'limits'
local STRIDE, SLACK_MS, TURN_DIGITS = 55440, 21, 14

local function page_of(key, prefix, after, limit)
  local from = (after ~= '' and not is_before(after, prefix)) and '(' .. after or '[' .. prefix
  return call('ZRANGEBYLEX', key, from, '(' .. prefix .. '\255', 'LIMIT', 0, limit)
end

-- Skips BLANK, which lies within the range of the empty prefix.
local function first_of(key, prefix, after)
  local item = page_of(key, prefix, after or '', 1)[1]
  return item == BLANK and page_of(key, prefix, BLANK, 1)[1] or item ~= BLANK and item or nil
end

local function count_of(key, prefix)
  return call('ZLEXCOUNT', key, '[' .. prefix, '(' .. prefix .. '\255')
end

local function cut_tenant(item)
  return string.sub(item, 1, (string.find(item, '\0', 1, true)))
end

local function cut_zone(item)
  return string.sub(item, 1, (string.find(item, '\0', #cut_tenant(item) + 1, true)))
end

local function make_pointers()
  local pointers = { entered = 0 }
  local words = call('HMGET', STATE, 'pool', 'time')
  local version, dequeue_max, zone_limit, concurrency, rate = string.match(words[1], '^(%d+) (%d+) (%d+) (%d+) (%d+)$')
  local time, limits = tonumber(words[2]), {}
  pointers.version, pointers.dequeue_max, zone_limit = tonumber(version), tonumber(dequeue_max), tonumber(zone_limit)

  local function limits_of(tenant)
    if not limits[tenant] then
      local own = string.sub(first_of(LIMITS, tenant) or tenant .. '- - - -', #tenant + 1)
      local w, c, r, p = string.match(own, '^(%S+) (%S+) (%S+) (%S+)$')
      limits[tenant] = { weight = tonumber(w) or 1, concurrency = tonumber(c) or tonumber(concurrency),
        rate = tonumber(r) or tonumber(rate), is_paused = p == '1' }
    end
    return limits[tenant]
  end

  local function pointer_of(path, turn)
    local tenant = cut_tenant(path)
    return path == tenant and turn .. tenant or tenant .. turn .. string.sub(path, #tenant + 1)
  end

  local function withdraw(key, path)
    local turn = call('HGET', TURNS, path)
    if turn then
      call('ZREM', key, pointer_of(path, turn))
      call('HDEL', TURNS, path)
    end
  end

  local function enter(key, path, score)
    if call('HEXISTS', TURNS, path) == 1 then
      return false
    end
    local turn = string.format('%014.0f', call('HINCRBY', STATE, 'turn', 1))
    call('HSET', TURNS, path, turn)
    call('ZADD', key, text(score), pointer_of(path, turn))
    pointers.entered = pointers.entered + 1
    return true
  end

  local function offer_tenant(tenant)
    local own = limits_of(tenant)
    if own.is_paused or not first_of(ZONES, tenant)
      or (own.concurrency > 0 and count_of(LEASED, tenant) >= own.concurrency)
      or (own.rate > 0 and tonumber(call('HGET', SPENT, tenant) or 0) > 0) then
      return withdraw(LINE, tenant)
    end
    return enter(LINE, tenant, time + math.floor(STRIDE / own.weight))
  end

  function pointers.offer(zone)
    if not first_of(READY, zone) or (zone_limit > 0 and count_of(LEASED, zone) >= zone_limit) then
      withdraw(ZONES, zone)
    else
      enter(ZONES, zone, 0)
    end
    offer_tenant(cut_tenant(zone))
  end

  function pointers.line_up_anew(tenant)
    withdraw(LINE, tenant)
    offer_tenant(tenant)
  end

  function pointers.list_zones(tenant, limit)
    local zones = page_of(ZONES, tenant, '', limit)
    for i, pointer in ipairs(zones) do
      zones[i] = tenant .. string.sub(pointer, #tenant + TURN_DIGITS + 1)
    end
    return zones
  end

  local head_time
  function pointers.head()
    local first = call('ZRANGE', LINE, 0, 0, 'WITHSCORES')
    if first[1] == BLANK then
      return nil
    end
    head_time = tonumber(first[2])
    return pointers.list_zones(string.sub(first[1], TURN_DIGITS + 1), 1)[1]
  end

  function pointers.can_serve(zone)
    local turns = call('HMGET', TURNS, zone, cut_tenant(zone))
    return turns[1] and turns[2]
  end

  function pointers.end_turn(zone)
    time = head_time
    call('HSET', STATE, 'time', text(time))
    withdraw(ZONES, zone)
    withdraw(LINE, cut_tenant(zone))
  end

  local function open_window(s, tenant, spent, ends)
    call('HSET', SPENT, tenant, text(spent))
    call('ZADD', WINDOWS, ends, tenant)
    expect(s, ends)
  end

  function pointers.count_delivery(s, zone)
    local tenant = cut_tenant(zone)
    if limits_of(tenant).rate > 0 then
      -- include: pace
      local interval = compute_interval(limits_of(tenant).rate)
      local slot = find_slot(math.abs(call('HGET', SPENT, tenant) or 0), interval)
      local wait = wait_for_slot(slot + interval)
      open_window(s, tenant, wait > 0 and slot or -slot, now + (wait > 0 and wait or SLACK_MS))
    end
  end

  function pointers.close_windows(s, limit)
    local unblocked = 0
    for _, tenant in ipairs(call('ZRANGEBYSCORE', WINDOWS, '-inf', now, 'LIMIT', 0, limit)) do
      local spent = tonumber(call('HGET', SPENT, tenant) or 0)
      call('ZREM', WINDOWS, tenant)
      if spent > 0 then
        open_window(s, tenant, -spent, now + SLACK_MS)
        unblocked = unblocked + (offer_tenant(tenant) and 1 or 0)
      else
        call('HDEL', SPENT, tenant)
      end
    end
    return unblocked
  end

  -- When the next window ends, or nil.
  function pointers.next_window()
    local first = call('ZRANGE', WINDOWS, 0, 0, 'WITHSCORES')
    return first[1] ~= BLANK and tonumber(first[2]) or nil
  end

  return pointers
end
