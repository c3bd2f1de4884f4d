-- Whether sweeps remove this incarnation's keys, which then get no expiry (expiry.py). Such shards have a vesting index
-- of their own, since a node that has not yet noticed the policy still gives the other an expiry.

local IS_SWEPT = #RUN > 16
if IS_SWEPT then
  VESTING = VESTING .. ':swept'
end
