"""Where several data centres share the store, keeps each queue in the cache of only one, its home."""
