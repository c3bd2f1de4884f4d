"""Carries jobs to and from the server: it builds their messages, sends and receives them, and extends their leases."""
