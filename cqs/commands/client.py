"""The released name of `cqs.client.http` and `cqs.commands.endpoint`."""

from cqs.client.http import TIMEOUT_S, CallFailed, Client
from cqs.commands.endpoint import client_of, endpoint_of

__all__ = ["TIMEOUT_S", "CallFailed", "Client", "client_of", "endpoint_of"]
