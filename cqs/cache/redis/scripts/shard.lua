-- Opens and closes a shard, and reads the records of its messages.

-- include: swept
local BASE, STATE, META, BODY, HIDDEN, DUE
local function use(state_key)
  STATE, BASE = state_key, string.sub(state_key, 1, -6)
  META, BODY, HIDDEN, DUE = BASE .. 'meta', BASE .. 'body', BASE .. 'hidden', BASE .. 'due'
end

local function text(number)
  return string.format('%.0f', number)
end

-- Runs a command with any number of arguments; only for commands that may be split.
local function call_many(command, key, words)
  for from = 1, #words, 1000 do
    call(command, key, unpack(words, from, math.min(from + 999, #words)))
  end
end

-- The shard, or nil when it is absent, past its time or of another life of this server. `core`: if it was read already.
-- The other life may be the newer one, which the caller has not noticed yet. The shard would then miss this call, so it
-- is made absent for all nodes. Life 0 is that of probes (probe.py).
local function open(core)
  core = core or call('HGET', STATE, 'core')
  if not core then
    return nil
  end
  local run, residency, kind, expires, delayed, retention, vesting, is_late, is_fair, heard, check =
    string.match(core, '^(%x+) (%l) (%l) (%d+) (%d+) (%d+) (%d+) (%d) (%d) (%S+) ?(%d*)$')
  if run ~= RUN or (IS_SWEPT and tonumber(expires) < now) then
    if run and string.find(run, '[^0]') then
      call('UNLINK', STATE)
    end
    return nil
  end
  local at = tonumber(vesting)
  return {
    residency = residency, is_ready = residency == 'r', is_fifo = kind == 'f', is_pool = kind == 'p', kind = kind,
    expires = tonumber(expires), delayed = tonumber(delayed), retention = tonumber(retention), vesting = at,
    vesting_was = at, is_late = is_late == '1', is_fair = is_fair == '1', is_changed = false, heard = heard,
    freed = 0, check = tonumber(check),
  }
end

-- residency: i = initializing, r = ready. kind: s = standard, f = FIFO, p = pool. delayed: how many.
-- retention: as last stated.
-- is_late: there is a late list. is_fair: messages have tenants. heard: who is notified of messages that become ready:
-- - = nobody, a node, + = the nodes in ears. Not stored: freed = how many messages became ready.
-- check: when reveal next reports that the shard is partial. A whole shard lacks the word. The scripts of versions
-- without windows can't parse it, so they take a partial shard for absent, and fill it whole.
local function write_core(s)
  call('HSET', STATE, 'core', RUN .. ' ' .. s.residency .. ' ' .. s.kind .. ' ' .. s.expires .. ' ' .. s.delayed .. ' '
    .. s.retention .. ' ' .. text(s.vesting) .. ' ' .. (s.is_late and 1 or 0) .. ' ' .. (s.is_fair and 1 or 0) .. ' '
    .. s.heard .. (s.check and ' ' .. text(s.check) or ''))
end

-- All keys a shard may have, except answers kept under a request id. The state expires first, since it vouches for the
-- rest: each expiry counts from its own moment in a script, so the others get AFTER_STATE_MS more.
local function all_keys(may_be_pool)
  local names = 'state meta body hidden due tomb list late replays replayed fifo locks busy groups ages tenants parked '
    .. 'noisy ears pending pops'
    .. (may_be_pool and ' ready leased delayed keys reserved line zones turns windows spent limits' or '')
  local keys = {}
  for name in string.gmatch(names, '%l+') do
    keys[#keys + 1] = BASE .. name
  end
  return keys
end

local function expire(key, ms)
  if IS_SWEPT then
    -- include: expiries
    schedule_removal(key, ms)
  else
    call('PEXPIRE', key, ms)
  end
end

local function expire_all(s, keep)
  s.expires, s.is_changed = now + keep, true
  for _, key in ipairs(IS_SWEPT and { STATE } or all_keys(s.kind == 'p')) do
    expire(key, key == STATE and keep or keep + AFTER_STATE_MS)
  end
  expire(VESTING, 2 * KEEP)
end

-- For a key of the shard that was just created.
local function expire_with(s, key)
  if not IS_SWEPT then
    call('PEXPIRE', key, math.max(1, s.expires - now) + AFTER_STATE_MS)
  end
end

-- The shard has work at this time; an earlier time stays.
local function expect(s, at)
  if at < s.vesting then
    s.vesting = at
  end
end

-- Writes what changed in the shard's core: the last step of a script. A mere look does not extend the shard's life.
local function close(s, is_look)
  if s.vesting ~= s.vesting_was then
    local name = string.match(STATE, '{(.*)}') .. ':' .. s.kind
    s.is_changed = true
    if s.vesting == NEVER then
      call('ZREM', VESTING, name)
    elseif call('ZADD', VESTING, s.vesting, name) == 1 then
      expire(VESTING, 2 * KEEP)
    end
  end
  if s.freed > 0 and s.heard ~= '-' then
    -- include: waiters
    ring(s, s.freed - tonumber(string.match(ARGV[4], ' (%d+)$') or 0))
  end
  if s.is_ready and not is_look and s.expires - now < KEEP / 2 then
    expire_all(s, KEEP)
  end
  if s.is_changed then
    write_core(s)
  end
end

-- A message as scripts handle it.
local function record(address, meta, lease)
  local m = { address = address, meta = meta, ends = 0, number = '0', count = 0, first = 0, place = 0, mark = 0 }
  if lease then
    m.has_lease = true
    local ends, number, count, first, place, mark = string.match(lease, '^(%d+) (%d+) (%d+) (%d+) (%d+) (%d)$')
    m.ends, m.number, m.count, m.first = tonumber(ends), number, tonumber(count), tonumber(first)
    m.place, m.mark = tonumber(place), tonumber(mark)
  end
  return m
end

local function lease_text(m)
  return m.ends .. ' ' .. m.number .. ' ' .. m.count .. ' ' .. m.first .. ' ' .. m.place .. ' ' .. m.mark
end

local function sent_of(m)
  if not m.sent then
    m.sent = tonumber(string.match(m.meta, '^%d+'))
  end
  return m.sent
end

-- Records of the addresses, false where there is none. `is_lease_only`: a record without meta for each address; only
-- messages of the shard have a lease.
local function load(addresses, is_lease_only)
  local found = {}
  for from = 1, #addresses, 1000 do
    local to = math.min(from + 999, #addresses)
    local metas = is_lease_only and {} or call('HMGET', META, unpack(addresses, from, to))
    local leases = call('HMGET', HIDDEN, unpack(addresses, from, to))
    for i, lease in ipairs(leases) do
      found[from + i - 1] = metas[i] ~= false and record(addresses[from + i - 1], metas[i], lease)
    end
  end
  return found
end

-- Whether the lease with this number is current.
local function is_living(m, number)
  return m.number == number and m.ends > now
end

-- Byte order, whatever the locale.
local function is_before(a, b)
  for i = 1, math.min(#a, #b) do
    local x, y = string.byte(a, i), string.byte(b, i)
    if x ~= y then
      return x < y
    end
  end
  return #a < #b
end
