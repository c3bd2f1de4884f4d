"""Keeps installations apart that share a Redis database.

Their shards have different names anyway, but each needs its own vesting index (the schedule of shards with timed work),
or it would take the others' timers. The first installation keeps `cqs:vesting`. Any other is a guest with
`cqs:vesting:<id>`, and stays one for as long as any of its nodes runs.
"""

from cqs.cache.redis import keys

CLAIM_INDEX = """
local function claim_index(owner_key, guest_key, installation, was_guest, kept_ms, is_swept)
  if installation == '' then return 0 end
  local is_guest = was_guest or read_key(guest_key) or (read_key(owner_key) or installation) ~= installation
  write_key(is_guest and guest_key or owner_key, installation, kept_ms, is_swept)
  return is_guest and 1 or 0
end
"""
"""A Lua function that claims an index for `kept_ms`, and returns 1 for a guest. It runs within the regular check of the
server (`cqs.cache.redis.incarnation`), and so costs no request of its own."""


def name_guest_index(installation: bytes) -> bytes:
    """Returns the key of a guest's vesting index."""
    return b"%b:%b" % (keys.VESTING, installation)
