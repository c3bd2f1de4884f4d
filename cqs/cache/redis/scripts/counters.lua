-- Keeps the callers' counters (call_counter.py) for another hour. It needs expiries.lua.

local function keep_counters(is_swept)
  local KEY, KEPT_MS = 'cqs:calls', 3600000
  if is_swept then
    schedule_removal(KEY, KEPT_MS)
  else
    redis.call('PEXPIRE', KEY, KEPT_MS)
  end
end
