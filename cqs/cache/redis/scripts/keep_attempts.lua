-- Records each call's share of a take (attempts.lua), given its `answer` as a list and `ends_text`. Sets `superseded` if
-- there are any. Usually they are first attempts at unknown calls, and the newest generation has room for all.

local CALLS_MAX, WINDOW_MS, FIELD_BYTES = 500, 300000, 96
local each, taken = ARGV[17] + 0, #answer - 1
local served = math.min(#ARGV - 17, math.ceil(taken / each))
local is_usual = ARGV[16] == '1' and served <= CALLS_MAX
if is_usual then
  local newer = call('HMGET', 'cqs:receives', 'begun', 'bytes', unpack(ARGV, 18, 17 + served))
  local older = call('HMGET', 'cqs:receives:old', unpack(ARGV, 18, 17 + served))
  local fields, is_listed, head, bytes = { nil, nil }, {}, '\1\1\0' .. ends_text .. ' ', (newer[2] or 0) + 0
  for i = 1, served do
    local key, to = ARGV[17 + i], i * each
    local kept = head .. (each == 1 and answer[i + 1] or table.concat(answer, '', to - each + 2, math.min(to, taken) + 1))
    is_usual = is_usual and key ~= '' and not (newer[i + 2] or older[i] or is_listed[key])
    fields[2 * i - 1], fields[2 * i], is_listed[key], bytes = key, kept, true, bytes + FIELD_BYTES + #key + #kept
  end
  is_usual = is_usual and newer[1] and now - newer[1] < WINDOW_MS and bytes <= ARGV[15] / 2
  if is_usual then
    call('HSET', 'cqs:receives', 'bytes', string.format('%d', bytes), unpack(fields))
  end
end

if not is_usual then
  -- include: attempts
  local SHARED = 255
  local attempt = tonumber(ARGV[16])
  for i = 18, #ARGV do
    local key, from = ARGV[i], 2 + (i - 18) * each
    if key ~= '' and answer[from] then
      local to = math.min(from + each - 1, #answer)
      local kept, begun, bytes = read_call(key)
      local holder, newest, outstanding = string.byte(kept or '\0\1\0', 1, 3)
      if attempt < newest and outstanding > 0 then
        kept, superseded = string.char(holder, newest, outstanding - 1) .. string.sub(kept, 4), superseded or {}
        for at = from, to do
          superseded[#superseded + 1] = string.sub(answer[at], 1, 16)
        end
      elseif holder < attempt and attempt == newest then
        kept = string.char(attempt, newest, outstanding) .. ends_text .. ' ' .. table.concat(answer, '', from, to)
      else
        kept = string.char(SHARED, newest, outstanding) .. '0 '
      end
      write_call(key, kept, begun, bytes, ARGV[15])
    end
  end
end
