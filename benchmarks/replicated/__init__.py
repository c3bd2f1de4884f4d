"""Replicated queues side by side: `python -m benchmarks.replicated`."""
