"""Moves messages between queues: to a dead-letter queue during a receive, and out of it by a move task."""
