"""The data that pages show, computed from the engine and from files."""
