"""What the clients of a replay record, one row for each call and message. `spark_jobs.clients` audits the rows."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable
from dataclasses import dataclass

OBSERVATION = (
    "run string, client string, queue string, event string, outcome string, sender string, index long, "
    "is_intact boolean, message_id string, receive_count long, at_ms long, took_ms double, began_us long, "
    "ended_us long, position long, group string, md5 string, hidden_ms long, action string, due_us long, "
    "lag_us long, is_wrapped boolean"
)


@dataclass(frozen=True, slots=True)
class Observation:
    """One call as its client saw it. A receive has one for each message, all with the same times.

    `event`: send, receive, delete, or create (the queue was gone). `outcome`: ok, empty (a receive without messages),
    failed (it had no effect), unknown (no response), dropped (none, on purpose), quit (a delete that was not tried).

    A publish is a send for each copy, or the event publish if it has none. The event change is one of a lease. In a
    dead-letter queue, the receive of a moved message has the outcome "dead letter", and its delete is a drain.
    """

    run: str
    client: str
    queue: str
    event: str
    outcome: str
    sender: str = ""
    index: int = -1
    is_intact: bool = True
    message_id: str = ""
    receive_count: int = 0
    at_ms: int = 0
    took_ms: float = 0.0
    began_us: int = 0
    """Before the request was written, by the clock of the client's machine."""
    ended_us: int = 0
    """After the response was read."""
    position: int = 0
    """Of the message in the call."""
    group: str = ""
    """The message group of a send."""
    md5: str = ""
    """Of the body that was sent or received."""
    hidden_ms: int = 0
    """The delay of a send; the visibility timeout of a receive, or less if its consumer will shorten it."""
    action: str = ""
    due_us: int = 0
    """When the schedule wanted the call to begin; 0 = there is none."""
    lag_us: int = 0
    """How much later the generator began it, without the time that it waited for the server."""
    is_wrapped: bool = False
    """The copy of a publish is in SNS's envelope."""


Observe = Callable[[Observation], None]


def now_us() -> int:
    return time.time_ns() // 1_000


def compute_md5(body: str) -> str:
    """Of any text that JSON can hold."""
    return hashlib.md5(body.encode(errors="surrogatepass"), usedforsecurity=False).hexdigest()
