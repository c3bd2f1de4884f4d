"""What nodes know of each other: membership, leader election, announcements and home data centres, all through the
store (`cqs.store.coordination`); and calls between the worker processes of one server."""
