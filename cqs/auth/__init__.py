"""Accounts, credentials, passwords, encryption of secrets, and authorization."""
