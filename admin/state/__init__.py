"""What the console holds between requests."""
