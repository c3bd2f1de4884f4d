-- Registers the calling node for the notifications of waiters.lua.

-- Begins with a delete: a server out of memory accepts other writes only after such a write.
local function listen(s)
  if s.heard == NODE then
    return
  end
  call('HDEL', STATE, BLANK)
  if s.heard == '-' then
    s.heard, s.is_changed = NODE, true
    return
  end
  if s.heard ~= '+' then
    call('ZADD', LISTENERS, now, s.heard)
    s.heard, s.is_changed = '+', true
  end
  if call('ZADD', LISTENERS, 'NX', now, NODE) == 1 then
    expire_with(s, LISTENERS)
  end
end
