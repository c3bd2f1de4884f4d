"""The Cassandra driver on our event loop: connections, retries, conditional writes and errors.

This uses undocumented parts of the driver: the session's connection pools, a response's paging state, the load
balancer's child policy, and the connection and protocol classes. Before raising its cap in pyproject.toml, check these
uses and run `make test-all`.
"""
