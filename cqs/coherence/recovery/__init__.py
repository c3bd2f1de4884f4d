"""Serves from the store while the cache has failed, and corrects the cache afterwards."""
