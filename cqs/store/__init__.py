"""The durable store: its contracts, group commit, and its backends in memory, SQLite, PostgreSQL and Cassandra."""
