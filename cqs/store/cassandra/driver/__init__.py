"""The Cassandra driver on our event loop: connections, retries, conditional writes and errors."""
