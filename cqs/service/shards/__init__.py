"""The rules of sharded queues: their tags, how shards are added and retired, and what is shown of them."""
