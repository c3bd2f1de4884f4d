"""Another name of the blocking client."""

from cqs.client import CallFailed, Client

__all__ = ["CallFailed", "Client"]
