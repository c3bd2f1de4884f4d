"""The streaming audit: its batches, its state and the figures that it publishes."""
