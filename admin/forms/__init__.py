"""Parsing and validation of user input."""
