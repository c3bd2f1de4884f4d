-- include: common shard replays
-- The shards on which a take would do or report something. The others are treated as by a take that finds nothing:
-- their life is extended, and a waiting request registers its node. An empty standard shard costs two reads.
-- Keys: the state of each shard, and its meta, due, ears, attempt:ID and the line's.
-- ARGV: in_flight_max, request id, is_waiting 1|0, the pool's version (0 = no pool). For a retry also the last
-- four of take.lua, and for a request id that is checked "count_max,visibility_ms".
-- Returns {index from 0, would replay or refuse 1|0} for each shard found.

local in_flight_max, request, is_waiting, version = tonumber(ARGV[5]), ARGV[6], ARGV[7] == '1', tonumber(ARGV[8])

local function is_empty(s, messages)
  if not s.is_ready or s.is_pool ~= (version > 0) then
    return false
  end
  local hidden = messages > 0 and call('ZCARD', DUE) - 1 or 0
  if hidden - s.delayed >= in_flight_max or (s.check and messages == hidden) then
    return false
  end
  if s.is_pool then
    -- include: pointers
    local pointers = make_pointers()
    return version <= pointers.version and not pointers.head() and not (messages > hidden and pointers.next_window())
  end
  if s.is_fifo and s.delayed > 0 and call('ZCOUNT', DUE, '-inf', now) > 0 then
    return false
  end
  if s.is_fifo and messages > hidden then
    -- include: ages fifo
    return not fifo_line(s).has_next()
  end
  return messages == hidden
end

local find_held
if ARGV[10] then
  -- include: retry
  find_held = announce(ARGV[12], tonumber(ARGV[10]), ARGV[9])
end

local found = {}
for i = 1, #KEYS - 1 do
  use(KEYS[i])
  local s = open()
  local messages = s and call('HLEN', META) - 1 or 0
  local is_replay = messages > 0 and request ~= '' and load_answer(call('GET', BASE .. 'attempt:' .. request), request)
  is_replay = is_replay or (messages > 0 and find_held and #find_held(s) > 0)
  is_replay = is_replay or (s and request ~= '' and ARGV[9] and find_refusal(request, ARGV[9]))
  if not s or is_replay or not is_empty(s, messages) then
    found[#found + 1] = { i - 1, is_replay and 1 or 0 }
  else
    if is_waiting then
      -- include: waiters listen
      listen(s)
    end
    close(s)
  end
end
return found
