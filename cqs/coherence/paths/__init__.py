"""The operations with which the service sends, receives, deletes and moves messages. Each path orders its calls to the
store and the cache."""
