-- Shared by all scripts. A line "-- include: a b" in a script is replaced by a.lua and b.lua, which share its scope.
--
-- Keys of one shard, all with one hash tag and one expiry. A shard is created with all keys that its kind needs, each
-- holding the member or field BLANK: so none is ever empty, and none loses its expiry:
--   state   hash  core = see `write_core` in shard.lua; epoch; number = the last receive number; FIFO: turn, front,
--                 top = the highest sequence; bare, see remove.lua; paced = the last slot of the queue's rate; filled =
--                 when a fill that read the store has ended; more in a partial shard, see overflow.lua
--   meta    hash  address -> "sent_ms sequence group": every message of the shard; never changes
--   body    hash  address -> content, where it is kept
--   hidden  hash  address -> its last lease: "ends_ms number count first_ms place mark". ends_ms 0 = ready again; place
--                 counts leases taken from the middle of the line; mark 1 = changed since the take
--   due     zset  in-flight and delayed messages, by when they are visible. Not here = ready. With a lease = in flight
--   tomb    zset  recently removed addresses, by time of removal, see tombstones.lua
--   list    list  standard: ready messages in order, address + place; stale ones are skipped when met
--   late    list  standard: messages put while the shard filled; follows list, and becomes list when that is empty
--   replays replayed                     answers of takes, see replays.lua
--   fifo locks busy groups ages          FIFO, see fifo.lua
--   tenants parked noisy                 fair queues, see fair.lua
--   ready leased delayed ages keys reserved; line zones turns windows spent limits   pools, see zones.lua, pointers.lua
--   ears    zset  nodes where receives wait for this shard, see waiters.lua
--   pops    hash  the leases of messages that pops are deleting, see pops.lua
--   attempt:ID string                    the answer of a take with a request id, with an expiry of its own
--   lock    string the lock of a queue with several shards, with an expiry of its own, see lock.lua
-- Keys of the server:
--   cqs:vesting zset   "tag:kind" of each shard with work, by its time
--   cqs:receives cqs:receives:old        what the calls of SDKs have taken, see attempts.lua
--   cqs:number  string the highest receive number of a dropped shard
--   cqs:expiries zset  stands in for all expiries on a server that may evict keys, see expiries.lua
--
-- An address is 16 bytes, big-endian; a sequence 20 digits (0 on a standard shard); times are ms. Receive numbers are
-- below 2^53 and travel as text, since Lua would round them when it formats them.
-- KEYS: the shard's state (except in scripts for the vesting index), then cqs:vesting.
-- ARGV: now ('' = Redis' own TIME; tests set it), run id, how long an idle shard is kept, the calling node and
-- optionally how many of its receives it will wake itself for messages that become ready ("node 3"), then the script's
-- own.
-- Nothing is written before everything is checked, and scripts that free or move messages write first what needs no new
-- memory: a server out of memory refuses whole puts and fills, and still lets messages be taken, removed and revealed.
-- Each run builds all functions that it passes, which costs more than its commands. So scripts include what only some
-- shards need where they meet one, and the hot ones begin with a fast path, see fast.lua.

local call, ARGV, unpack = redis.call, ARGV, unpack
local BLANK = ' '
local NEVER = 9007199254740991
local RECEIVES_BEFORE_BACK = 3
local LOOKS_MAX = 2000
local AFTER_STATE_MS = 1000
local CHECK_MS = 1000
local REPLAYS_TURN_MS = 30000
local SWEEP_EVERY_MS = 16
local BACK, STEP = 4611686018427387904, 1024 -- turns of FIFO groups, see fifo.lua
local VESTING, RUN, KEEP = KEYS[#KEYS], ARGV[2], ARGV[3] + 0

local now_text = ARGV[1]
if now_text == '' then
  local time = call('TIME')
  now_text = time[1] .. string.sub('00000' .. time[2], -6, -4)
end
local now = now_text + 0 -- tonumber would parse it twice.
