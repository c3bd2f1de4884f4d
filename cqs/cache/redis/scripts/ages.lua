-- `head` of a line that keeps its ready messages in the sorted set `ages`.

local function head_by_age()
  local address = call('ZRANGE', BASE .. 'ages', 0, 0)[1]
  return address ~= BLANK and load({ address })[1] or nil
end
