"""Carries jobs to and from the server: their messages, the calls that enqueue them, and those for their leases."""
