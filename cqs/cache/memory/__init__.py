"""The cache in this process's memory: the embedded backend, and the reference for the Redis scripts."""

from cqs.cache.memory.cache import MemoryCache

__all__ = ["MemoryCache"]
