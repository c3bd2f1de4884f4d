-- include: common shard transitions tombstones replays grouped
-- State and counts of shards. Also drops stale items, old tombstones and old replays, which nothing else drops in a
-- shard where nothing is removed or taken any more, and tenants that have become idle by themselves; does not extend the
-- life of an idle shard.
-- Keys: the state of each shard.
-- Returns for each {residency a|i|r, epoch, paced, ready, in flight, delayed, groups in flight, noisy groups, sent time
-- of the oldest and of the line's head ('' = none), how many places in the line are taken; of a pool also how many tenants
-- and zones have a pointer; of a partial shard {start, count, notes} and count_grouped}, or {} when it is absent.

local AGE_SAMPLE = 64
local sweeps_left, prunes_left = SWEEP_MAX, 500

local function tidy(s)
  sweeps_left = sweeps_left - sweep_tombs(s, sweeps_left)
  local begun = begun_of(call('HGET', BASE .. 'replays', BLANK))
  if call('HLEN', BASE .. 'replays') > 1 then
    turn_replays(s, begun)
  elseif now - begun >= REPLAYS_TURN_MS then
    call('UNLINK', BASE .. 'replayed')
  end
end

-- The earliest sent time of the messages that are not delayed; in a large shard, of some that have been received.
local function sample_oldest(s, messages)
  local addresses, oldest = {}, NEVER
  if messages <= AGE_SAMPLE then
    addresses = call('HKEYS', META)
  else
    local page = call('HSCAN', HIDDEN, 0, 'COUNT', AGE_SAMPLE)[2]
    for i = 1, math.min(#page / 2, AGE_SAMPLE) do
      addresses[i] = page[2 * i - 1]
    end
  end
  if #addresses == 0 then
    return oldest
  end
  local dues = s.delayed > 0 and call('ZMSCORE', DUE, unpack(addresses))
  local leases = dues and call('HMGET', HIDDEN, unpack(addresses))
  for i, meta in ipairs(call('HMGET', META, unpack(addresses))) do
    local is_delayed = dues and dues[i] and (not leases[i] or string.sub(leases[i], 1, 2) == '0 ')
    if meta and addresses[i] ~= BLANK and not is_delayed then
      oldest = math.min(oldest, tonumber(string.match(meta, '^%d+')))
    end
  end
  return oldest
end

local function look()
  local s = open()
  if not s then
    return {}
  end
  tidy(s)
  local messages, epoch, paced = call('HLEN', META) - 1, unpack(call('HMGET', STATE, 'epoch', 'paced'))
  if messages == 0 and not s.is_fifo and not s.is_fair and not s.check then
    return { s.residency, epoch, paced, 0, 0, 0, 0, 0, '', '', 0, 0, 0 }
  end
  -- include: order
  local hidden = call('ZCARD', DUE) - 1
  local head = line.head()
  local oldest = math.min(head and sent_of(head) or NEVER, messages > s.delayed and sample_oldest(s, messages) or NEVER)
  local noisy = line.noisy_groups()
  if s.is_fair then
    prunes_left = prunes_left - line.prune(prunes_left)
  end
  local overflow
  if s.check then
    -- include: overflow
    overflow = to_overflow(read_skips())
  end
  close(s, true)
  return { s.residency, epoch, paced, messages - hidden, hidden - s.delayed, s.delayed, line.groups_in_flight(), noisy,
    oldest < NEVER and text(oldest) or '', head and text(sent_of(head)) or '', line.standing(),
    s.is_pool and call('ZCARD', BASE .. 'line') - 1 or 0,
    s.is_pool and call('ZCARD', BASE .. 'zones') - 1 or 0, overflow, overflow and count_grouped(s) }
end

local found = {}
for i = 1, #KEYS - 1 do
  use(KEYS[i])
  found[i] = look()
end
return found
