"""One function per API action, between the wire shapes and the service."""
