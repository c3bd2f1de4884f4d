-- The line of a FIFO shard. All groups share a few keys; a message's member in them: group \0 sequence \0 address.
--
--   fifo    zset  ready messages, all of score 0: ordered by group, sequence, address
--   locks   zset  in-flight messages, likewise. A group that has some hands out only messages that precede the first one
--                 and have been taken before, see cqs/cache/memory/fifo.py
--   busy    hash  group -> how many of its messages are in flight
--   groups  zset  the rotation: groups with messages to hand out, by turn. While the shard fills, the turn is the
--                 sequence of the first message; later, counters in the state: `turn` at the end, `front` before all
--   ages    zset  ready messages (addresses) by sent_ms
--
-- Sequences have 61 bits and lose their last 8 in a score: groups first sent to within about the same microsecond may
-- swap turns after a fill; the order within a group is exact, since it is that of text.

local function fifo_line(s)
  local line = {}
  local FIFO, LOCKS, BUSY = BASE .. 'fifo', BASE .. 'locks', BASE .. 'busy'
  local GROUPS, AGES = BASE .. 'groups', BASE .. 'ages'
  local group, lock
  local served, started = {}, {}
  local is_filling = not s.is_ready

  -- include: taken

  local function member_of(m)
    if not m.member then
      local sequence, name = string.match(m.meta, '^%d+ (%d+) (.*)$')
      m.group = name
      m.member = name .. '\0' .. sequence .. '\0' .. m.address
    end
    return m.member
  end

  local function first_of(key, name)
    return call('ZRANGEBYLEX', key, '[' .. name .. '\0', '(' .. name .. '\1', 'LIMIT', 0, 1)[1]
  end

  -- Digits compare alike in every locale; addresses, which may be any bytes, are compared only if necessary.
  local function stands_before(name, a, b)
    local at = #name + 2
    local x, y = string.sub(a, at, at + 19), string.sub(b, at, at + 19)
    if x ~= y then
      return x < y
    end
    return is_before(string.sub(a, -16), string.sub(b, -16))
  end

  -- Whether the ready member `first`, if any, may be handed out while `held`, if any, is its group's first in flight.
  local function is_free(name, first, held)
    return first and (not held or (stands_before(name, first, held) and was_taken(first)))
  end

  -- Adds the group to the rotation, unless it is there.
  local function enter(name, is_first)
    local score = is_first and -call('HINCRBY', STATE, 'front', 1)
      or text(BACK + call('HINCRBY', STATE, 'turn', 1) * STEP)
    call('ZADD', GROUPS, 'NX', score, name)
  end

  -- Adds the group to the rotation if it has messages to hand out; removes an empty one. `is_unlocked`: it is known to
  -- have none in flight.
  local function offer(name, is_unlocked)
    local first, held = first_of(FIFO, name), not is_unlocked and first_of(LOCKS, name)
    local has_work = is_free(name, first, held)
    if is_filling then
      if has_work then
        call('ZADD', GROUPS, string.sub(first, #name + 2, #name + 21), name)
      else
        call('ZREM', GROUPS, name)
      end
    elseif has_work then
      enter(name)
    elseif not first and not held then
      call('ZREM', GROUPS, name)
    end
  end

  -- Groups enter the rotation in the order in which they would if the messages were added one by one.
  local function add(messages, is_first)
    local members, ages, locks, firsts, is_entered = {}, {}, {}, {}, {}
    for i, m in ipairs(messages) do
      local member = member_of(m)
      local name = m.group
      members[2 * i - 1], members[2 * i], ages[2 * i - 1], ages[2 * i] = 0, member, sent_of(m), m.address
      if not is_filling and not is_entered[name] then
        local held = locks[name] or first_of(LOCKS, name)
        local first = held and (firsts[name] or first_of(FIFO, name))
        firsts[name] = first and stands_before(name, first, member) and first or member
        if is_free(name, firsts[name], held) then
          enter(name, is_first)
          is_entered[name] = true
        end
        locks[name] = held
      end
    end
    call_many('ZADD', FIFO, members)
    call_many('ZADD', AGES, ages)
    for _, m in ipairs(is_filling and messages or {}) do
      offer(m.group)
    end
  end

  -- Calls `act` with the group and the members of each run of messages of one group.
  local function for_runs(messages, act)
    local members = {}
    for i, m in ipairs(messages) do
      members[#members + 1] = member_of(m)
      if i == #messages or (member_of(messages[i + 1]) and messages[i + 1].group ~= m.group) then
        act(m.group, members)
        members = {}
      end
    end
  end

  local function add_locks(name, members)
    local words = {}
    for i, member in ipairs(members) do
      words[2 * i - 1], words[2 * i] = 0, member
    end
    call_many('ZADD', LOCKS, words)
    call('HINCRBY', BUSY, name, #members)
  end

  -- True when the group has no more messages in flight.
  local function remove_locks(name, members)
    call_many('ZREM', LOCKS, members)
    return call('HINCRBY', BUSY, name, -#members) == 0 and call('HDEL', BUSY, name) == 1
  end

  line.join, line.rejoin, line.fill = add, add, add

  function line.unlock(m)
    for_runs({ m }, remove_locks)
  end

  function line.undo(m)
    line.unlock(m)
    add({ m }, true)
  end

  function line.leave(m)
    call('ZREM', FIFO, member_of(m))
    call('ZREM', AGES, m.address)
    offer(m.group)
  end

  -- During a turn, close_turn writes the lock.
  function line.start(m)
    if #served > 0 then
      started[#started + 1] = m
      return
    end
    for_runs({ m }, add_locks)
    if is_filling then
      offer(m.group)
    end
  end

  function line.finish_all(messages)
    for_runs(messages, function(name, members)
      offer(name, remove_locks(name, members))
    end)
  end

  function line.finish(m)
    line.finish_all({ m })
  end

  -- Up to n records of one group, taken out of the line; nil when no group has messages to hand out. Messages in flight
  -- when the group's turn began lock it; those handed out by this take do not.
  function line.next(n)
    for _ = 1, LOOKS_MAX do
      if group then
        local addresses, members = {}, {}
        for _, member in ipairs(call('ZRANGEBYLEX', FIFO, '[' .. group .. '\0', '(' .. group .. '\1', 'LIMIT', 0, n)) do
          if not is_free(group, member, lock) then
            break
          end
          members[#members + 1] = member
          addresses[#addresses + 1] = string.sub(member, -16)
        end
        if #members < n then
          group = nil
        end
        if #members > 0 then
          call_many('ZREM', FIFO, members)
          call_many('ZREM', AGES, addresses)
          return load(addresses)
        end
      end
      group = call('ZRANGE', GROUPS, 0, 0)[1]
      if group == BLANK then
        group = nil
        return nil
      end
      call('ZREM', GROUPS, group)
      lock = first_of(LOCKS, group)
      served[#served + 1] = group
    end
    line.is_unfinished = true
    return nil
  end

  -- Whether next would hand out a message; also true behind too many groups that have none. Drops those.
  function line.has_next()
    local GROUPS_MAX = 32
    for _ = 1, GROUPS_MAX do
      local name = call('ZRANGE', GROUPS, 0, 0)[1]
      if name == BLANK then
        return false
      end
      if is_free(name, first_of(FIFO, name), first_of(LOCKS, name)) then
        break
      end
      call('ZREM', GROUPS, name)
    end
    return true
  end

  -- A group's messages are handed out from its front, so one that has started locks all that are left.
  function line.close_turn()
    local is_locked = {}
    for_runs(started, function(name, members)
      add_locks(name, members)
      is_locked[name] = true
    end)
    for _, name in ipairs(served) do
      if not is_locked[name] then
        offer(name)
      end
    end
    served, started = {}, {}
  end

  function line.end_fill()
    is_filling = false
  end

  line.head = head_by_age

  function line.standing()
    return call('ZCARD', FIFO) - 1
  end

  function line.groups_in_flight()
    return call('HLEN', BUSY) - 1
  end

  function line.noisy_groups()
    return 0
  end

  function line.save() end

  return line
end
