-- Whether the message of this member of a FIFO line (fifo.lua) has been taken before, which gave it a receive number.
local function was_taken(member)
  local lease = call('HGET', BASE .. 'hidden', string.sub(member, -16))
  return lease and string.match(lease, '^%d+ (%d+)') ~= '0'
end
