"""What the clients of a replay record, one row for each call and message. `spark_jobs.clients` audits the rows."""

import time
from collections.abc import Sequence
from zlib import crc32

import msgspec
import pyarrow as pa

from spark_jobs.common.staging import to_spark
from spark_jobs.journal.tables import to_arrow


class Observation(msgspec.Struct, gc=False):
    """Records one call as its client saw it. A receive has one for each message, all with the same times.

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
    """The time just before the request was written, by the clock of the client's machine."""
    ended_us: int = 0
    """The time just after the response was read."""
    position: int = 0
    """The message's position in the call, from 0."""
    group: str = ""
    """The message group of a send."""
    md5: str = ""
    """The checksum of the body that was sent or received."""
    hidden_ms: int = 0
    """The delay of a send; the visibility timeout of a receive, or less if its consumer will shorten it."""
    action: str = ""
    due_us: int = 0
    """When the schedule wanted the call to begin; 0 = there is none."""
    lag_us: int = 0
    """How much later the generator began it, without the time that it waited for the server."""
    is_wrapped: bool = False
    """The copy of a publish is in SNS's envelope."""
    wait_ms: int = 0
    """How long a receive was willing to wait."""
    is_drain: bool = False
    """The call empties its queue after the recorded calls."""
    is_unread: bool = False
    """In the recording, nobody received the message of this send."""
    retention_ms: int = 0
    """After this long the message of this send expires; 0 = not within a run."""


_SCHEMA = to_arrow(Observation)
OBSERVATION = to_spark(_SCHEMA)


def to_batch(seen: Sequence[Observation]) -> pa.RecordBatch:
    """Converts at least one observation for Spark."""
    return pa.RecordBatch.from_arrays(list(zip(*map(msgspec.structs.astuple, seen), strict=True)), schema=_SCHEMA)


def compute_balance(seen: Sequence[Observation]) -> int:
    """Adds up a hash of each message that may have been sent, and subtracts that of each one deleted. The sum over all
    tasks is 0 once each send has had exactly one delete."""
    sent = [one for one in seen if one.event == "send" and one.outcome != "failed"]
    ended = [one for one in seen if one.event in ("delete", "drain") and one.outcome == "ok"]
    plus, minus = (sum([crc32(f"{one.sender} {one.index}".encode()) ** 2 for one in some]) for some in (sent, ended))
    return plus - minus


def now_us() -> int:
    return time.time_ns() // 1_000
