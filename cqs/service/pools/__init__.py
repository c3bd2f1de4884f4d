"""Implements pools. A pool is a standard queue whose tenants take turns, and whose messages may have priorities and
deduplication keys. Its message groups are called zones, and a tenant is a zone's name up to the first `/`."""
