-- The fast path of fence (fast.lua): all leases are current, and last beyond the hold.

local COUNT_MAX = 500
local count, held, addresses, outcomes = (#ARGV - 5) / 2, now + ARGV[5], { nil }, { nil }
if count == 0 or count > COUNT_MAX then
  return nil
end
for i = 1, count do
  addresses[i], outcomes[i] = ARGV[4 + 2 * i], 'done'
end
local leases = call('HMGET', BASE .. 'hidden', unpack(addresses))
for i = 1, count do
  local ends, number = string.match(leases[i] or '', '^(%d+) (%d+)')
  if number ~= ARGV[5 + 2 * i] or tonumber(ends) <= held then
    return nil
  end
end
return outcomes
