"""The rules of pools: queues whose tenants take turns, with priorities, keys and fenced leases."""
