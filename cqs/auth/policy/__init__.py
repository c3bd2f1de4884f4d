"""Queue policies: their model, conditions and parser."""
