"""Writes messages into the cache: single changes, a whole shard from the store, or the window of a deep one."""
