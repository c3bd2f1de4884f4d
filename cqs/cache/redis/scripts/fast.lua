-- Begins the fast path of put, take, fence and remove: the usual case, without records or a line.
--
-- A fast path is the body of a function. Either it returns nil before it has written anything, and the general script
-- goes on; or it leaves the same keys and gives the same reply as the general script would. A test compares the scripts
-- with and without it. Without the fast paths, Redis takes about twice as long for a message.
--
-- The usual shard is a ready and whole standard or FIFO shard, without tenants or a late list, whose life need not be
-- extended yet. Numbers stay text where they can, since formatting one costs as much as a command. A table is made
-- with room for one message, as in { nil, nil }, since each doubling costs a third of that.

local run, kind, expires, delayed, retention, vesting, heard =
  string.match(core, '^(%x+) r ([sf]) (%d+) (%d+) (%d+) (%d+) 0 0 (%S+)$')
if run ~= RUN or expires - now < KEEP / 2 then
  return nil
end
local STATE, is_fifo = KEYS[1], kind == 'f'
local BASE = string.sub(STATE, 1, -6)
