"""Makes a send that an SDK retries take effect once."""
