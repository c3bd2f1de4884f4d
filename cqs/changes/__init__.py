"""Who changed which queue, topic, subscription, user or key: how changes are noted, and the log that keeps them."""
