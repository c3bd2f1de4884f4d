"""Sessions, roles, CSRF protection, login throttling and security headers."""
