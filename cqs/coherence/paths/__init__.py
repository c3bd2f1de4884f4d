"""What the service calls to change or take messages. Each path orders its calls to the store and the cache."""
