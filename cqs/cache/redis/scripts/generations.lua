-- A table of recent calls is a list of hashes, its generations, with the newest first. Only that one is written. Besides
-- its calls, each has the fields begun (a time) and bytes (about how large it is).

-- Begins an empty generation, which lasts `life_ms`, and drops the oldest.
local function begin_generation(names, life_ms)
  if call('EXISTS', names[1]) == 1 then
    call('HINCRBY', names[1], 'bytes', '0') -- A full server refuses this. After the UNLINK it would refuse nothing.
    call('UNLINK', names[#names])
    for i = #names - 1, 1, -1 do
      if call('EXISTS', names[i]) == 1 then
        call('RENAME', names[i], names[i + 1])
      end
    end
  end
  call('HSET', names[1], 'begun', now_text, 'bytes', '0')
  if #RUN <= 16 then -- see swept.lua
    return call('PEXPIRE', names[1], life_ms)
  end
  -- include: expiries
  for _, name in ipairs(names) do
    local begun = call('HGET', name, 'begun')
    if begun then
      schedule_removal(name, begun + life_ms - now)
    end
  end
end
