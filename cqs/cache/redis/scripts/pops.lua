-- The messages that pops are deleting. They outlive a drop or an abandoned fill of their shard.
--
--   pops  hash  address -> "run_id receive_number" of a registered lease; void once that lease is not current
--
-- While the shard is absent, their records stay in meta and hidden, and nowhere else. So there is never more than one
-- record for a remove to find.

local POPS, POPS_KEEP_MS = BASE .. 'pops', 60000

-- The records of those addresses whose registered lease is current, and the other addresses.
local function load_pops(addresses)
  local current, void = {}, {}
  for i, m in ipairs(load(addresses)) do
    if m and m.ends > now and call('HGET', POPS, m.address) == RUN .. ' ' .. m.number then
      current[#current + 1] = m
    else
      void[#void + 1] = addresses[i]
    end
  end
  return current, void
end

local function write_pop(address, number)
  call('HSET', POPS, address, RUN .. ' ' .. number)
end

-- Lets the records of pops outlast their leases, in a shard that is not ready.
local function extend_pops()
  if IS_SWEPT then
    if call('EXISTS', POPS) == 1 then
      expire(STATE, POPS_KEEP_MS)
    end
  elseif call('PEXPIRE', POPS, POPS_KEEP_MS) == 1 then
    call('PEXPIRE', META, POPS_KEEP_MS)
    call('PEXPIRE', HIDDEN, POPS_KEEP_MS)
  end
end
