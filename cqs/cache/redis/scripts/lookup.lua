-- include: common shard
-- What the shard holds for each message. Changes nothing.
-- Keys: state, meta, hidden, due.
-- ARGV: addresses. Returns for each {meta, lease or nil, due time or nil}, or {} when it is not here.
-- An absent shard has only the messages of pops, see pops.lua; without any, it returns nothing.

use(KEYS[1])
local s = open()
if not s then
  -- include: pops
  local kept = {}
  if call('EXISTS', POPS) == 1 then
    for i = 5, #ARGV do
      local m = load_pops({ ARGV[i] })[1]
      kept[i - 4] = m and { m.meta, lease_text(m), text(m.ends) } or {}
    end
  end
  return kept
end
local addresses = { unpack(ARGV, 5) }
local metas, leases = call('HMGET', META, unpack(addresses)), call('HMGET', HIDDEN, unpack(addresses))
local dues = call('ZMSCORE', DUE, unpack(addresses))
local found = {}
for i, meta in ipairs(metas) do
  found[i] = meta and { meta, leases[i], dues[i] } or {}
end
return found
