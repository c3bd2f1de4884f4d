"""The work of a node as a whole: bootstrap, heartbeat, drain and statistics."""
