-- include: common shard
-- absent -> initializing, with a new epoch. From then on each page renews the shard's life by the fill lease: if the
-- filler dies, the shard is absent again and another node fills it. Leftovers of an earlier life of the server are
-- deleted. Receive numbers start at the milliseconds since 2020, shifted, or above those of a recently dropped shard:
-- they never repeat, and fit 53 bits until 2089. The shard begins with the messages of pops in flight, see pops.lua.
-- Keys: all of the shard that its kind needs, cqs:vesting, cqs:number.
-- ARGV: kind s|f|p, epoch, fill lease, retention_ms, is_partial 1|0. Returns 1, or 0 when another node is filling or
-- has filled the shard.

local NUMBER_START_MS, NUMBERS_PER_MS = 1577836800000, 4096
local kind, epoch, lease = ARGV[5], ARGV[6], tonumber(ARGV[7])

use(KEYS[1])
if open() then
  return 0
end
-- include: pops
local kept = load_pops(call('HKEYS', POPS))
local keys = all_keys(true)
if call('EXISTS', unpack(keys)) > 0 then
  call('UNLINK', unpack(keys))
end
local dropped = tonumber(call('GET', 'cqs:number') or '0')
local number = math.max(math.max(0, now - NUMBER_START_MS) * NUMBERS_PER_MS, dropped)
for _, m in ipairs(kept) do
  number = math.max(number, tonumber(m.number))
end
call('HSET', STATE, 'epoch', epoch, 'number', text(number))
local hashes, zsets = 'meta body hidden replays', 'due tomb'
if kind == 'f' then
  hashes, zsets = hashes .. ' busy', zsets .. ' groups ages fifo locks'
elseif kind == 'p' then
  hashes = hashes .. ' keys turns spent'
  zsets = zsets .. ' ages reserved line windows ready leased delayed zones limits'
  call('HSET', STATE, 'pool', '0 1 0 0 0', 'time', 0)
end
for name in string.gmatch(hashes, '%l+') do
  call('HSET', BASE .. name, BLANK, '')
end
for name in string.gmatch(zsets, '%l+') do
  local is_text = string.find(' fifo locks ready leased delayed zones limits ', ' ' .. name .. ' ', 1, true)
  call('ZADD', BASE .. name, is_text and '0' or '+inf', BLANK)
end
local tag = string.match(STATE, '{(.*)}')
call('ZREM', VESTING, tag .. ':' .. kind, tag .. ':p', tag .. ':s')
local s = { residency = 'i', kind = kind, delayed = 0, retention = tonumber(ARGV[8]), vesting = NEVER,
  vesting_was = NEVER, heard = '-', freed = 0 }
if ARGV[9] == '1' then
  -- include: overflow
  local o = make_skips(string.rep('\0', 16), 0, '')
  o.token, s.check = epoch, NEVER
  write_skips(o)
end
if #kept > 0 then
  -- include: tombstones entries transitions
  s.is_fifo, s.is_pool, s.expires = kind == 'f', kind == 'p', now + lease
  for _, m in ipairs(kept) do
    m.body, m.visible, m.ends, m.place = '', m.ends, 0, 0
  end
  keep_entries(s, kept)
  -- include: order
  for _, m in ipairs(kept) do
    line.start(m)
    hide(s, m, m.visible)
    write_pop(m.address, m.number)
  end
  line.save()
end
expire_all(s, lease)
extend_pops()
close(s)
return 1
