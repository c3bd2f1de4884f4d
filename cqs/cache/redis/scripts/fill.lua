-- include: common shard tombstones entries transitions
-- A page of entries read from the store: ready, delayed or, with a lease, in flight. The last page makes the
-- shard ready and notifies every node, because nodes whose receives waited for an earlier life of the shard are not in
-- its ears. Skips known and removed messages.
-- Keys: all of the shard, cqs:vesting.
-- ARGV: epoch or a top-up's token, is_last 1|0, fill lease, start ('' = nothing is left), count and notes of the rest,
-- then messages, see entries.lua. Returns 1, or 0 when the epoch is not this fill's.

local epoch, is_last, lease = ARGV[5], ARGV[6] == '1', tonumber(ARGV[7])

use(KEYS[1])
local s = open()
if not s or call('HGET', STATE, s.check and 'token' or 'epoch') ~= epoch then
  return 0
end
-- A server out of memory lets a script go on once it has written. A top-up only replaces what receives have removed,
-- and without it the queue would stop.
if s.is_ready then
  call('HDEL', STATE, BLANK)
end

-- Of a partial shard: returns the messages that join the window, and ends the top-up after its last page.
local function admit(messages)
  -- include: overflow
  local o, admitted, is_admitted = read_skips(), {}, {}
  local bound = o.bound
  for _, m in ipairs(messages) do
    if s.is_fifo and m.sequence >= bound then
      skip(s, o, m, 0)
    else
      admitted[#admitted + 1], is_admitted[m.address] = m, true
    end
  end
  o.leased, o.change, o.has_loaded = now + TOP_UP_LEASE_MS, o.change - #admitted, o.has_loaded or #admitted > 0
  if is_last then
    local is_whole = ARGV[8] == '' and call('LLEN', PENDING) == 4 * o.skips
    for _, m in ipairs(is_whole and read_entries(s, call('LRANGE', PENDING, 0, -1), 1) or {}) do
      if not is_admitted[m.address] then
        admitted[#admitted + 1] = m
      end
    end
    call('UNLINK', PENDING)
    s.check, s.is_changed = not is_whole and now + CHECK_MS or nil, true
    expect(s, s.check or NEVER)
    -- See `Skips.end` in cache/memory/overflow.py.
    local running, is_counted = o.base + o.change, not string.find(o.notes, '"count_after_ms":%d')
    local is_kept = s.is_ready and ARGV[8] == '' and is_counted and math.abs(running) <= o.skips
    o.start, o.base, o.notes = ARGV[8] == '' and NO_ADDRESS or ARGV[8], tonumber(ARGV[9]), ARGV[10]
    o.token, o.leased = '', 0
    if is_kept then
      o.change = running
    elseif o.start == NO_ADDRESS then
      o.change, o.has_loaded = o.skips, false
    end
  end
  write_skips(o)
  return admitted
end

local fresh = read_entries(s, ARGV, 11)
if s.check then
  if is_last and not s.is_ready then
    call('HSET', STATE, 'filled', now_text, 'paced', text(now * 1000))
  end
  fresh = admit(fresh)
end
keep_entries(s, fresh)
if s.is_fifo and #fresh > 0 then
  raise_top(call('HGET', STATE, 'top') or '', fresh)
end
-- include: order
local filled, ready, delayed = {}, {}, {}
local number = tonumber(call('HGET', STATE, 'number'))
for _, m in ipairs(fresh) do
  if m.visible <= now and not m.is_flight then
    local side = s.is_ready and ready or filled
    side[#side + 1] = m
  elseif m.is_flight then
    line.start(m)
    hide(s, m, m.visible)
  else
    delayed[#delayed + 1] = m
  end
  number = math.max(number, tonumber(m.number))
end
if #fresh > 0 then
  call('HSET', STATE, 'number', text(number))
  add_delayed(s, line, delayed)
  add_ready(s, filled, line.fill)
  add_ready(s, ready, line.join)
end
if is_last and not s.is_ready then
  s.residency, s.is_ready, s.is_changed = 'r', true, true
  line.end_fill()
  s.vesting = next_work(s, line)
  redis.pcall('PUBLISH', 'cqs:news', 'filled ' .. string.match(STATE, '{(.*)}') .. ':' .. s.kind)
end
line.save()
s.freed = #ready
if not s.is_ready then
  -- include: pops
  expire_all(s, lease)
  extend_pops()
end
close(s)
return 1
