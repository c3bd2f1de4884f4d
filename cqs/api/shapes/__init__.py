"""The input and output types of the API actions."""
