"""POST handlers: everything that changes state."""
