"""Knows which queues exist, which may hold messages, and which receives wait for them."""
