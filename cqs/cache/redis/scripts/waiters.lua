-- Notifies the nodes where receives wait for the shard of messages that become ready.
--
--   ears    zset  nodes, by when they were last notified; used only for several nodes, one alone is kept in the state
--
-- A node stays until its channel has no subscriber or it says that nobody waits there any more (forward_wakeup.lua). So a
-- server's only node costs nothing: it is registered once, and never notified of its own actions.

local LISTENERS, CHANNEL = BASE .. 'ears', 'cqs:wake:'
local NODE = string.match(ARGV[4], '^%S+')

local function unlisten(s, node)
  if s.heard == node then
    s.heard, s.is_changed = '-', true
  elseif s.heard == '+' then
    call('ZREM', LISTENERS, node)
    local left = call('ZRANGE', LISTENERS, 0, 1)
    if #left < 2 then
      s.heard, s.is_changed = left[1] or '-', true
      call('UNLINK', LISTENERS)
    end
  end
end

-- `count` receives may look again. The node notified longest ago is told of all of them, and passes on those for which
-- nobody waits there. The caller's own node is skipped: it knows already.
local function ring(s, count)
  if count <= 0 or s.heard == NODE then
    return
  end
  local news = string.match(STATE, '{(.*)}') .. ':' .. s.kind .. ' ' .. count
  while s.heard ~= '-' do
    local first = s.heard == '+' and call('ZRANGE', LISTENERS, 0, 1) or { s.heard }
    local listener = first[first[1] == NODE and 2 or 1]
    if not listener then
      return
    end
    local heard = redis.pcall('PUBLISH', CHANNEL .. listener, news)
    if type(heard) == 'number' and heard > 0 then
      if s.heard == '+' then
        call('ZADD', LISTENERS, 'XX', now, listener)
      end
      return
    end
    unlisten(s, listener)
  end
end
