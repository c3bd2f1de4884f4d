-- Delays messages whose lease has ended; see `Backoff` in model/flow.py and `Ledger.back_off`.

-- Delays a message in flight whose lease has ended at `ended`. Returns false, and does nothing, if no delay is left.
-- `rule` is "min_ms max_ms receives_max". On a FIFO shard, the message goes on locking its group.
local function back_off(s, line, m, ended, rule)
  local least, most, receives_max = string.match(rule, '^(%d+) (%d+) (%d+)$')
  if m.count == 0 or (receives_max ~= '0' and m.count >= tonumber(receives_max)) then
    return false
  end
  local doubled = least * 2 ^ math.min(m.count - 1, 20)
  local high = math.min(most, doubled + math.floor(doubled / 4))
  local low = math.max(least, math.min(doubled, high - math.floor(high / 5)))
  local at = ended + low + math.floor((high - low) * (m.number % 1024 * 633 % 1024) / 1024)
  if at <= now then
    return false
  end
  call('ZREM', DUE, m.address) -- After this, even a full server allows the writes.
  if not s.is_fifo then
    line.finish(m)
  end
  m.ends = 0
  call('HSET', HIDDEN, m.address, lease_text(m))
  call('ZADD', DUE, at, m.address)
  if s.is_pool then
    line.delay(m)
  end
  s.delayed, s.is_changed = s.delayed + 1, true
  expect(s, at)
  return true
end
