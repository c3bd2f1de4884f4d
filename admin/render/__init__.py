"""Templates, static files and the formatting of values."""
