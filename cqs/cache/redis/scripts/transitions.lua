-- Moves messages in and out of the line of their shard; see order.lua.

-- A message that is or becomes ready has an expiry to watch.
local function expect_expiry(s, m)
  expect(s, sent_of(m) + s.retention)
end

-- Keeps a message in flight until `at` (the record's lease says since which receive).
local function hide(s, m, at)
  m.ends = at
  call('ZREM', DUE, m.address)
  call('ZADD', DUE, at, m.address)
  call('HSET', HIDDEN, m.address, lease_text(m))
  expect(s, at)
end

-- Whether a delayed message backs off on a FIFO shard, whose line then counts it as in flight.
local function holds_group(s, m)
  return s.is_fifo and m.count > 0
end

local function undelay(s, line, m)
  s.delayed, s.is_changed = s.delayed - 1, true
  if s.is_pool then
    line.undelay(m)
  end
end

-- Makes in-flight and delayed messages ready, without a place in the line yet; line_up must follow.
local function unhide(s, line, messages)
  local addresses, leases = {}, {}
  for i, m in ipairs(messages) do
    addresses[i] = m.address
    if s.is_pool then
      m.place, m.has_lease = math.min(now, tonumber(call('ZSCORE', DUE, m.address))), true
    end
    if m.ends > 0 then
      line.unlock(m)
    else
      undelay(s, line, m)
      if holds_group(s, m) then
        line.unlock(m)
      end
    end
    if m.has_lease then
      m.ends = 0
      leases[#leases + 1] = m.address
      leases[#leases + 1] = lease_text(m)
    end
    expect_expiry(s, m)
  end
  call_many('ZREM', DUE, addresses)
  call_many('HSET', HIDDEN, leases)
end

-- Places messages with few receives at the front and all others at the back, each in the given order. On a FIFO
-- shard no number of receives is too many.
local function line_up(s, line, messages)
  local front, back = {}, {}
  for _, m in ipairs(messages) do
    local side = m.count > 0 and (s.is_fifo or m.count < RECEIVES_BEFORE_BACK) and front or back
    side[#side + 1] = m
  end
  line.rejoin(front)
  line.join(back)
end

local function forget(addresses)
  call_many('HDEL', META, addresses)
  call_many('HDEL', HIDDEN, addresses)
  call_many('ZREM', DUE, addresses)
  call_many('HDEL', BODY, addresses)
end

-- Removes the message from the shard; `is_due` says whether one that is not in flight is delayed.
local function remove(s, line, m, is_due)
  forget({ m.address })
  if m.ends > 0 then
    line.finish(m)
  elseif is_due then
    undelay(s, line, m)
    if holds_group(s, m) then
      line.finish(m)
    end
  else
    line.leave(m)
  end
end

-- When reveal has work: the first due message, or the expiry of the message that has waited longest. While that one is
-- not known, there is work: to find it.
local function next_work(s, line)
  local first = call('ZRANGE', DUE, 0, 0, 'WITHSCORES')
  local at = math.min(first[1] == BLANK and NEVER or tonumber(first[2]), s.check or NEVER)
  local head, is_hidden = line.head()
  if is_hidden then
    at = math.min(at, now)
  elseif head then
    at = math.min(at, sent_of(head) + s.retention)
  end
  return s.is_pool and math.min(at, line.next_deadline()) or at
end

local function set_retention(s, line, retention)
  if s.retention ~= retention then
    s.retention, s.is_changed = retention, true
    local head, is_hidden = line.head()
    if is_hidden then
      expect(s, now)
    elseif head then
      expect_expiry(s, head)
    end
  end
end
