"""Helpers that know nothing about queues: asyncio, files, network addresses, child processes, retries."""
