-- include: common swept
-- How long until the first time in the vesting index, which may be too early. Opens no shard.
-- Keys: cqs:vesting.
-- Returns ms, or nothing when the index is empty.

local at = call('ZRANGE', VESTING, '0', '0', 'WITHSCORES')[2]
return at and math.max(0, at - now)
