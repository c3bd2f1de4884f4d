-- include: attempts
-- What the retry of a receive does before it takes anything.

-- Records that the retry has come. Returns a function that lists the messages of an open shard which an earlier attempt
-- still holds unchanged.
local function announce(key, attempt, bytes_max)
  local kept, begun, bytes = read_call(key)
  kept = kept or '\0\1\0' .. '0 '
  local holder, newest, outstanding = string.byte(kept, 1, 3)
  if attempt > newest then
    call('HDEL', RECEIVES, '') -- After this, even a full server allows the write.
    kept = string.char(holder, attempt, outstanding + attempt - newest) .. string.sub(kept, 4)
    write_call(key, kept, begun, bytes, bytes_max)
  end
  local ends, tickets = string.match(kept, '^(%d+) (.*)$', 4)
  return function(s)
    local held = {}
    if holder >= attempt or attempt < newest or not s.is_ready then
      return held
    end
    local messages, numbers = load_tickets(tickets)
    for i, m in ipairs(messages) do
      if m and m.ends == tonumber(ends) and is_living(m, numbers[i]) then
        held[#held + 1] = m
      elseif m and s.is_fifo then
        break
      end
    end
    return held
  end
end
