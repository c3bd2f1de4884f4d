"""Serves from the store while the cache has failed, records what the cache missed, and corrects it afterwards."""
