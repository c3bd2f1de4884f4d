-- include: common
-- ready -> in flight. The answer is kept, and replayed to the same request with its leases restarted, as long as all of
-- them are current and unchanged. Messages past their retention are dropped; those received too often go in flight as
-- dead. A FIFO shard with delayed messages first reveals what is due, and takes nothing if more may be.
-- Keys: state, meta, body, hidden, due, the line's, replays and replayed or attempt:ID, cqs:vesting.
-- ARGV: count_max, visibility_ms, retention_ms, receive_count_max (0 = no limit), in_flight_max, request id, replay_ms,
-- slot, is_waiting 1|0, the pool's version (0 = no pool). With a rate or a back-off, the version is followed in its word
-- by " interval_us paced_us " and the back-off if any. For calls of SDKs (attempts.lua) also: the most bytes to
-- remember, their attempt, how many messages each gets, and the key of each ('' = none). For a client's request id that
-- is checked, one word instead.
-- An answer is kept as "request_id received_ms ends_ms" + tickets of 16 bytes of address and 16 digits of receive
-- number. A request id with a slot is a node's own, and unique only until the slot is reused; one without a slot is a
-- client's, and its answer has a key of its own.
-- A take that waits and finds nothing registers its node for notifications in the same step, so no message can slip
-- between the look and the registration.
-- Returns received_ms, and address, meta, lease and body of each received message. If anything is unusual, one more
-- element follows: {residency (o = the shard's settings are outdated; or a refusal), is_over_limit, is_unfinished, dead
-- (as the received), expired addresses, revealed, is_low, is_replay, superseded addresses, the receive numbers that a
-- retry has replaced, wait_ms (-1 = none)}. Unfinished: too many stale items, or ended leases, were in front.

local core = call('HGET', KEYS[1], 'core')
local function try_fast_path()
  -- include: fast fast_take
end
local reply = core and try_fast_path()
if reply then
  return reply
end

-- include: shard transitions
local DEAD_LEASE_MS, DEAD_BATCH_MAX, EXPIRED_BATCH_MAX = 30000, 100, 1000
local LOW_WATER, REVEALED_MAX = 1000, 100
local count_max, visibility, retention = tonumber(ARGV[5]), tonumber(ARGV[6]), tonumber(ARGV[7])
local receive_count_max, in_flight_max = tonumber(ARGV[8]), tonumber(ARGV[9])
local request, replay, slot, is_waiting = ARGV[10], tonumber(ARGV[11]), ARGV[12], ARGV[13] == '1'

-- include: replays
local find_held, superseded, replaced, wait_ms
if ARGV[16] and ARGV[16] ~= '1' then
  -- include: retry
  find_held = announce(ARGV[18], tonumber(ARGV[16]), ARGV[15])
end

use(KEYS[1])
local s = core and open(core)
if not s then
  return { now, { 'a', 0, 0, {}, {}, 0, 0, 0, {}, {}, -1 } }
end

-- Appends the four words of each message.
local function tell(words, messages)
  local addresses = {}
  for i, m in ipairs(messages) do
    addresses[i] = m.address
  end
  for from = 1, #addresses, 1000 do
    local bodies = call('HMGET', BODY, unpack(addresses, from, math.min(from + 999, #addresses)))
    for i, body in ipairs(bodies) do
      local m = messages[from + i - 1]
      words[#words + 1] = m.address
      words[#words + 1] = m.meta
      words[#words + 1] = lease_text(m)
      words[#words + 1] = body
    end
  end
  return words
end

local function make_reply(received_ms, received, is_over, is_unfinished, dead, expired, revealed, is_replay)
  local words = tell({ received_ms }, received)
  local is_low = s.check and (#received == 0 or call('HLEN', META) - call('ZCARD', DUE) < LOW_WATER) and 1 or 0
  local unusual = is_over + is_unfinished + #dead + #expired + revealed + is_low + is_replay
  if not s.is_ready or unusual > 0 or superseded or replaced or wait_ms then
    words[#words + 1] = { s.residency, is_over, is_unfinished, tell({}, dead), expired, revealed, is_low, is_replay,
      superseded or {}, replaced or {}, wait_ms or -1 }
  end
  return words
end

local replays_begun

-- The kept answer, or nil when there is none or it is void.
local function repeated()
  local kept
  if slot ~= '' then
    kept, replays_begun = find_answer(slot, replay)
  else
    kept = call('GET', BASE .. 'attempt:' .. request)
  end
  return load_answer(kept, request)
end

local function keep_for_client(key, value)
  if IS_SWEPT then
    call('SET', key, value)
    expire(key, replay)
  else
    call('SET', key, value, 'PX', replay)
  end
end

local function keep_answer(received)
  local words = { request .. ' ' .. now .. ' ' .. now + replay .. ' ' }
  for _, m in ipairs(received) do
    words[#words + 1] = m.address .. string.rep('0', 16 - #m.number) .. m.number
  end
  if ARGV[16] then
    local answer, ends_text = words, text(now + visibility)
    -- include: keep_attempts
  end
  local answer = table.concat(words)
  if slot == '' then
    local terms = { now, ARGV[5] .. ',' .. ARGV[6] }
    for i, m in ipairs(received) do
      terms[i + 2] = m.count
    end
    keep_for_client(BASE .. 'attempt:' .. request, answer)
    keep_for_client(BASE .. 'attempt:' .. request .. ' terms', table.concat(terms, ' '))
  else
    turn_replays(s, replays_begun)
    call('HSET', BASE .. 'replays', slot, answer)
  end
end

local function write_leases(messages)
  local leases, dues = {}, {}
  for _, m in ipairs(messages) do
    leases[#leases + 1] = m.address
    leases[#leases + 1] = lease_text(m)
    if m.ends > 0 then
      dues[#dues + 1] = m.ends
      dues[#dues + 1] = m.address
      expect(s, m.ends)
    end
  end
  call_many('HSET', HIDDEN, leases)
  call_many('ZADD', DUE, dues)
end

-- include: order
local version, interval, paced, backoff = string.match(ARGV[14], '^(%d+) ?(%d*) ?(%d*) ?(.*)$')
version, interval = tonumber(version), tonumber(interval) or 0
if s.is_pool ~= (version > 0) or (s.is_pool and version > line.pointers.version) then
  return { now, { 'o', 0, 0, {}, {}, 0, 0, 0, {}, {}, -1 } }
end
if s.is_pool then
  line.pointers.close_windows(s, REVEALED_MAX) -- reveal would come too late for them.
end
set_retention(s, line, retention)

-- Backs off a message whose lease has ended at that time, if the queue has a back-off.
local function is_backed_off(m, ended)
  if backoff == '' then
    return false
  end
  -- include: backoff
  return back_off(s, line, m, ended, backoff)
end

local refusal = slot == '' and ARGV[15] and s.is_ready and find_refusal(request, ARGV[5] .. ',' .. ARGV[6])
if refusal then
  close(s)
  return { now, { refusal, 0, 0, {}, {}, 0, 0, 0, {}, {}, -1 } }
end
local again, received_ms = repeated()
if again then
  for _, m in ipairs(again) do
    hide(s, m, now + visibility)
  end
  close(s)
  return make_reply(received_ms, again, 0, 0, {}, {}, 0, 1)
end
local held = find_held and find_held(s)
if held and #held > 0 then
  replaced = {}
  for i, m in ipairs(held) do
    call('ZREM', DUE, m.address) -- After this, even a full server allows the writes.
    replaced[i], m.number, m.mark = m.number, text(call('HINCRBY', STATE, 'number', 1)), 0
    hide(s, m, now + visibility)
  end
  keep_answer(held)
  close(s)
  return make_reply(now, held, 0, 0, {}, {}, 0, 0)
end
local due = {}
if s.is_fifo and s.is_ready and s.delayed > 0 then
  local found = load(call('ZRANGEBYSCORE', DUE, '-inf', now, 'LIMIT', 0, REVEALED_MAX))
  for _, m in ipairs(found) do
    due[#due + 1] = m and not (m.ends > 0 and is_backed_off(m, m.ends)) and m or nil
  end
  unhide(s, line, due)
  line_up(s, line, due)
  s.freed = #due
  if backoff ~= '' and #found == REVEALED_MAX and #due < REVEALED_MAX then
    close(s)
    return make_reply(now, {}, 0, 1, {}, {}, #due, 0)
  end
end
local in_flight = call('ZCARD', DUE) - 1 - s.delayed
local room = math.min(count_max, in_flight_max - in_flight)
local is_over = in_flight >= in_flight_max and #due < REVEALED_MAX and 1 or 0
local function wait()
  if is_waiting and s.is_ready and s.heard ~= string.match(ARGV[4], '^%S+') then
    -- include: waiters listen
    listen(s)
  end
end
local function has_ready()
  return call('HLEN', META) > call('ZCARD', DUE)
end
local first_slot
if interval > 0 and s.is_ready and room > 0 and #due < REVEALED_MAX and has_ready() then
  -- include: pace
  local own, filled = unpack(call('HMGET', STATE, 'paced', 'filled'))
  first_slot = find_slot(math.max(own or 0, paced), interval)
  if filled and tonumber(filled) <= now then
    first_slot = math.max(first_slot, filled * 1000 + SECOND_US)
  end
  room = math.min(room, math.floor((now * 1000 - first_slot) / interval) + 1)
  if room <= 0 then
    is_over, wait_ms = 1, wait_for_slot(first_slot)
  end
end
if not s.is_ready or room <= 0 or #due == REVEALED_MAX then
  wait()
  close(s)
  return make_reply(now, {}, is_over, 0, {}, {}, #due, 0)
end

local received, dead, expired, leased = {}, {}, {}, {}
local ends = visibility > 0 and now + visibility or 0
while #received < room and #dead < DEAD_BATCH_MAX and #expired < EXPIRED_BATCH_MAX do
  local batch = line.next(math.min(room - #received, DEAD_BATCH_MAX - #dead, EXPIRED_BATCH_MAX - #expired))
  if not batch then
    break
  end
  for _, m in ipairs(batch) do
    if sent_of(m) <= now - retention then
      expired[#expired + 1] = m.address
    else
      if receive_count_max > 0 and m.count >= receive_count_max then
        m.ends = now + DEAD_LEASE_MS
        dead[#dead + 1] = m
      else
        m.ends, m.count = ends, m.count + 1
        m.first = m.first > 0 and m.first or now
        received[#received + 1] = m
      end
      m.mark = 0
      if s.is_pool and m.ends == 0 then
        m.place = now
      end
      leased[#leased + 1] = m
      line.start(m)
    end
  end
end
line.close_turn()
local is_unfinished = line.is_unfinished and #leased + #expired == 0 and 1 or 0
if #leased > 0 then
  local number = call('HINCRBY', STATE, 'number', #leased) - #leased
  for i, m in ipairs(leased) do
    m.number = text(number + i)
  end
  write_leases(leased)
end
if first_slot and #received > 0 then
  call('HSET', STATE, 'paced', text(first_slot + (#received - 1) * interval))
end
forget(expired)
if ends > 0 and request ~= '' and #received > 0 then
  keep_answer(received)
end
local window = s.is_pool and #received == 0 and line.pointers.next_window()
if window and has_ready() then
  wait_ms = math.max(0, window - now)
end
local answer = make_reply(now, received, is_over, is_unfinished, dead, expired, #due, 0)
if ends == 0 then
  local visible = {}
  for _, m in ipairs(received) do
    visible[#visible + 1] = not is_backed_off(m, now) and m or nil
  end
  for _, m in ipairs(visible) do
    line.unlock(m)
    expect_expiry(s, m)
  end
  line_up(s, line, visible)
  s.freed = #due + #received
end
if #leased + #expired == 0 and is_unfinished == 0 then
  wait()
end
line.save()
close(s)
return answer
