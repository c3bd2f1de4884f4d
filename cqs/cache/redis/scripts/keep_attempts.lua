-- include: attempts
-- Records each call's share of a take, given its `answer` as a list and `ends_text`. Sets `superseded` if there are any.

local SHARED = 255
local attempt, each = tonumber(ARGV[16]), tonumber(ARGV[17])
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
