"""Adds, retires and describes shards. A shard is a part of a queue that can have its own Redis server."""
