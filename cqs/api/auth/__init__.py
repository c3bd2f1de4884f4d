"""Authentication of API requests: Signature Version 4, the modes, and CORS."""
