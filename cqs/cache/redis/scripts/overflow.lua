-- A partial shard's record of the puts that it skipped; cache/memory/overflow.py explains it.
--
-- In the state: start, base and notes, the overflow as the last top-up found or left it; token and leased, of the
-- current one; change, skips, lowest and bound, since it began; loaded 1|0, since the count last started (missing = 0).
--   pending  list  the first skipped entries, four words each (entries.lua)

local NO_ADDRESS, NO_BOUND = '\4' .. string.rep('\0', 15), '9'
local PENDING_MAX, TOP_UP_LEASE_MS = 1000, 3000
local PENDING = BASE .. 'pending'

local function make_skips(start, base, notes, has_loaded)
  call('UNLINK', PENDING)
  return { start = start, base = base, notes = notes, token = '', leased = 0, change = 0, skips = 0,
    lowest = NO_ADDRESS, bound = NO_BOUND, has_loaded = has_loaded }
end

local function read_skips()
  local w = call('HMGET', STATE, 'start', 'base', 'notes', 'token', 'leased', 'change', 'skips', 'lowest', 'bound',
    'loaded')
  return { start = w[1], base = tonumber(w[2]), notes = w[3], token = w[4], leased = tonumber(w[5]),
    change = tonumber(w[6]), skips = tonumber(w[7]), lowest = w[8], bound = w[9], has_loaded = w[10] == '1' }
end

local function write_skips(o)
  call('HSET', STATE, 'start', o.start, 'base', text(o.base), 'notes', o.notes, 'token', o.token, 'leased',
    text(o.leased), 'change', text(o.change), 'skips', text(o.skips), 'lowest', o.lowest, 'bound', o.bound,
    'loaded', o.has_loaded and '1' or '0')
end

-- {start, count, notes}
local function to_overflow(o)
  return { is_before(o.lowest, o.start) and o.lowest or o.start, o.base + o.change, o.notes }
end

local function skip(s, o, m, window)
  if o.skips < math.min(window > 0 and window or PENDING_MAX, PENDING_MAX)
    and call('RPUSH', PENDING, m.address, m.standing, m.meta, '') == 4 then
    expire_with(s, PENDING)
  end
  local is_new = m.number == '0'
  o.skips, o.change = o.skips + 1, o.change + (window > 0 and is_new and 1 or 0)
  o.lowest = is_before(m.address, o.lowest) and m.address or o.lowest
  local bound = s.is_fifo and m.sequence .. (is_new and '1' or '') or NO_BOUND
  o.bound = bound < o.bound and bound or o.bound
end
