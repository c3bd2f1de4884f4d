"""The HTTP server, its fast path, and its limits on connections and memory."""
