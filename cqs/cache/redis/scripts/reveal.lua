-- include: common shard transitions backoff
-- Due messages become ready or back off, or are dropped when past their retention; then the oldest ready ones past it
-- are dropped, too. Touches at most `limit` messages.
-- Keys: all of the shard but tomb, cqs:vesting.
-- ARGV: retention_ms, limit, the shard's name in cqs:vesting, and the back-off if any.
-- Returns {visible, next_ms ('' = never), expired addresses, unblocked, is_check_due 1|0, backed off}.

local retention, limit = tonumber(ARGV[5]), tonumber(ARGV[6])

use(KEYS[1])
local s = open()
if not s then
  call('ZREM', VESTING, ARGV[7])
  return { 0, '', {}, 0, 0, 0 }
end
-- include: order
local unblocked = s.is_pool and line.end_deadlines(limit) or 0
set_retention(s, line, retention)
local due, run, expired, backed_off = {}, {}, {}, 0
local addresses = call('ZRANGEBYSCORE', DUE, '-inf', now, 'LIMIT', 0, limit)
for i, m in ipairs(load(addresses)) do
  if not m then
    call('ZREM', DUE, addresses[i])
  elseif sent_of(m) + retention <= now then
    unhide(s, line, run)
    run = {}
    expired[#expired + 1] = m.address
    remove(s, line, m, true)
  elseif not ARGV[8] then
    due[#due + 1], run[#run + 1] = m, m
  elseif m.ends > 0 and back_off(s, line, m, m.ends, ARGV[8]) then
    backed_off = backed_off + 1
  else
    due[#due + 1] = m
    unhide(s, line, { m })
  end
end
unhide(s, line, run)
line_up(s, line, due)
while #due + #expired + backed_off < limit do
  local head = line.head()
  if not head or sent_of(head) + retention > now then
    break
  end
  expired[#expired + 1] = head.address
  remove(s, line, head)
end
local is_check_due = s.check and s.check <= now
if is_check_due then
  s.check, s.is_changed = now + CHECK_MS, true
end
s.vesting = next_work(s, line)
line.save()
s.freed = #due + unblocked + backed_off + (s.kind ~= 's' and #expired or 0)
close(s)
return { #due, s.vesting == NEVER and '' or text(s.vesting), expired, unblocked, is_check_due and 1 or 0, backed_off }
