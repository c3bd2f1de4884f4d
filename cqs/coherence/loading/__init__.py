"""Loads messages from the store into the cache: a whole shard, or a window at the head of a deep one."""
