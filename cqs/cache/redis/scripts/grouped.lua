-- How many ready messages of a fair queue have a group (tenants.lua); 0 on any other shard.

local function count_grouped(s)
  local total = s.is_fair and call('HGET', BASE .. 'tenants', BLANK)
  return total and call('HLEN', META) - call('ZCARD', DUE) - tonumber(string.match(total, '^%S+')) or 0
end
