"""The cache of hot queue state: its contract, its backends in memory and on Redis, and long polling."""
