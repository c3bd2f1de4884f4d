-- The rotation of FIFO groups (fifo.lua), for fast paths.

-- The group's first member in the key that stands before `bound`, if one is given.
local function first_of(key, name, bound)
  return call('ZRANGEBYLEX', key, '[' .. name .. '\0', '(' .. (bound or name .. '\1'), 'LIMIT', '0', '1')[1]
end

local function enter(name)
  call('ZADD', BASE .. 'groups', 'NX', string.format('%.0f', BACK + call('HINCRBY', STATE, 'turn', '1') * STEP), name)
end
