"""A client of CQS and Amazon SQS: `AsyncClient`, and its blocking twin `Client` (docs/guides/clients.md).

    actions, batching      what to call, and when to repeat it: coroutines that do no I/O themselves
    caller, attempts       sends a request and retries it; numbers the attempts
    failover, routing      which of several endpoints, and which node of a cluster to call
    role, sts              the temporary credentials of a role, and their renewal
    wire, sns, signer      requests as bytes; responses and errors from bytes
    asynchronous, blocking connections and waiting, with asyncio or with sockets and threads

`AsyncClient` is imported on first use, because asyncio would slow the start of every `cqs` command.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from cqs.client.blocking import Client
from cqs.client.errors import CallFailed
from cqs.client.signer import Keys
from cqs.shapes.batches import SendMessageBatchRequestEntry
from cqs.shapes.messages import Message, MessageAttributeValue

__all__ = [
    "AsyncClient",
    "CallFailed",
    "Client",
    "Keys",
    "Message",
    "MessageAttributeValue",
    "SendMessageBatchRequestEntry",
]

if TYPE_CHECKING:
    from cqs.client.asynchronous import AsyncClient
else:

    def __getattr__(name: str) -> type:
        if name != "AsyncClient":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from cqs.client.asynchronous import AsyncClient

        return AsyncClient
