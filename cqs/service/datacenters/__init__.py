"""Records the changes of queues, and merges those that data centres made while they were partitioned."""
