-- Runs the script `run`, and counts the call (call_counter.py). The counter is written last, since a full server
-- refuses only a script that has written nothing yet.

local caller = table.remove(ARGV)
local reply = run() or false
if caller == '' then
  return { 0, reply }
end
local CALLS = 'cqs:calls'
local count = redis.pcall('HINCRBY', CALLS, caller, '1')
if type(count) ~= 'number' then
  redis.call('HDEL', CALLS, '') -- After this, even a full server allows the write.
  count = redis.call('HINCRBY', CALLS, caller, '1')
end
if count == 1 then
  local CALLERS_MAX = 4096 -- Each start of a node adds one.
  if redis.call('HLEN', CALLS) > CALLERS_MAX then
    redis.call('UNLINK', CALLS)
  end
  -- include: expiries counters
  keep_counters(#ARGV[2] == 17) -- see expiry.py
end
return { count, reply }
