"""The history of topics, and its replay to subscribers."""
