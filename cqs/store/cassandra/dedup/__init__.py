"""FIFO deduplication on Cassandra, shared by all nodes; window.py explains the protocol."""
