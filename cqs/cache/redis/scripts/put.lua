-- include: common
-- Adds messages: ready, delayed or, with a lease, in flight. Skips known and recently removed ones; later
-- takes get higher numbers than all leases passed in.
-- Keys: state, meta, hidden, due, body, tomb (read), the line's, cqs:vesting.
-- ARGV: epoch ('' = any), window (0 = none), capacity (0 = none), then messages, see entries.lua. Returns the
-- residency a|i|r; also a when the shard has another epoch. The messages' sends may follow, see put_sends.lua.

if #ARGV % 2 == 0 then
  -- include: put_sends
end

local state = call('HMGET', KEYS[1], 'epoch', 'top', 'bare', 'core')
local core = state[4]
local function try_fast_path()
  -- include: fast fast_put
end
local reply = core and try_fast_path()
if reply then
  return reply
end

-- include: shard tombstones entries transitions grouped
local epoch, window, capacity = ARGV[5], tonumber(ARGV[6]), tonumber(ARGV[7])

use(KEYS[1])
local s = core and open(core)
if not s or (epoch ~= '' and state[1] ~= epoch) then
  return 'a'
end
local top = state[2] or ''
window = window > 0 and window + count_grouped(s) or 0
window = capacity > 0 and math.min(window, capacity) or window

-- Returns those that join the window; the others go to the overflow.
local function admit(messages)
  -- include: overflow
  local o = s.check and read_skips()
  local admitted, ready, delayed = {}, call('HLEN', META) - call('ZCARD', DUE), s.delayed
  for _, m in ipairs(messages) do
    local is_needed = s.is_fifo and m.sequence < top or not s.is_fifo and m.number ~= '0'
    local is_behind = o and (o.start ~= NO_ADDRESS or o.skips > 0) and (s.is_ready or s.is_fifo)
    local is_full = ready >= window or (capacity > 0 and m.visible > now and delayed >= capacity)
    if is_needed or not (is_behind or (window > 0 and is_full)) then
      admitted[#admitted + 1] = m
      top = s.is_fifo and m.sequence > top and m.sequence or top
      ready = ready + (m.visible <= now and not m.is_flight and 1 or 0)
      delayed = delayed + (m.visible > now and not m.is_flight and 1 or 0)
      if o and s.is_ready and m.number ~= '0' then
        o.change = o.change - 1
      end
    else
      o = o or make_skips(NO_ADDRESS, 0, '')
      skip(s, o, m, window)
      if s.is_ready and not is_behind then
        s.check, s.is_changed = now, true
        expect(s, now)
      end
    end
  end
  if o then
    write_skips(o)
  end
  return admitted
end

local number, sends = 0, 0
for i = 9, #ARGV, 4 do
  local own = ARGV[i] == '0' and 0 or tonumber(string.match(ARGV[i], '^%d+ %d (%d+)') or 0)
  number, sends = math.max(number, own), sends + (own == 0 and 1 or 0)
end
local fresh = read_entries(s, ARGV, 8)
-- A top-up that loaded a send before its put has already taken it off the overflow's count.
if s.check and window > 0 and 7 + 4 * #fresh < #ARGV and call('HGET', STATE, 'loaded') == '1' then
  for _, m in ipairs(fresh) do
    sends = sends - (m.number == '0' and 1 or 0)
  end
  call('HINCRBY', STATE, 'change', sends)
end
if number > 0 and number > tonumber(call('HGET', STATE, 'number')) then
  call('HSET', STATE, 'number', text(number))
end
if #fresh == 0 then
  return s.residency
end
if s.check or (s.is_ready and window > 0 and call('HLEN', META) - 1 + #fresh > window) then
  fresh = admit(fresh)
end
if #fresh > 0 then
  if state[3] and now < tonumber(state[3]) then
    for _, m in ipairs(fresh) do
      m.body = ''
    end
  end
  keep_entries(s, fresh)
  if s.is_fifo then
    raise_top(top, fresh)
  end
  -- include: order
  local ready, delayed = {}, {}
  for _, m in ipairs(fresh) do
    if m.visible <= now and not m.is_flight then
      ready[#ready + 1] = m
    elseif m.is_flight then
      line.start(m)
      hide(s, m, m.visible)
    else
      delayed[#delayed + 1] = m
    end
  end
  add_delayed(s, line, delayed)
  add_ready(s, ready, line.join)
  line.save()
  s.freed = #ready
end
close(s)
return s.residency
