"""What a node knows of each shard's cache: its window and epoch, what it has missed, and the leases that it lacks."""
