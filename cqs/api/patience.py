"""Lets a receive wait while the server is behind, where other calls get status 429 or 503. Some consumers, such as
Celery's, exit at the first such error, and SQS may answer empty although it has messages.

    receive ──► messages, or none ────────────────────────────────────────► answer
       │  ▲                                                                   ▲
       ▼  │ time is left                                                      │ empty
    behind ──► pause ── the wait is over ─────────────────────────────────────┘

A short poll pauses too, or its client would call in a busy loop. The empty answer counts as a shed call.

The error stays an error where an empty answer would do harm:

- A receive with a ReceiveRequestAttemptId may have left messages hidden, which only its retry can get.
- A pop with an unknown outcome may have lost messages.
- CQS's own commands and workers retry, and some take an empty answer to mean that the queue is drained.
- A node that has lost its store is not behind: another may be able to serve the call.
"""

from cqs.api.call import Call
from cqs.api.request import is_from_command
from cqs.auth.key_ring import UnknownDataKey
from cqs.errors import CacheUnavailable, CqsError, OutcomeUnknown, Overloaded, StoreBehind, StoreUnavailable
from cqs.model.queue import Queue
from cqs.service import receive
from cqs.service.engine import Engine
from cqs.service.receive import ReceiveRequest
from cqs.store.interface import Unreadable

PAUSE_S_MIN, PAUSE_S_MAX = 0.5, 1.0


def _is_behind(engine: Engine, error: Exception) -> bool:
    """Returns whether a receive has failed for a cause that waiting may end. In a cluster, that includes a request that
    Cassandra has not answered, as long as the node's heartbeats get through."""
    if isinstance(error, Overloaded | StoreBehind | CacheUnavailable):
        return True
    if isinstance(error, Unreadable | UnknownDataKey):  # These last until an operator acts.
        return False
    cluster = engine.cluster
    is_in_touch = not (cluster.is_standalone or cluster.election or cluster.membership.is_cut_off)
    return is_in_touch and isinstance(error, StoreUnavailable | OutcomeUnknown)


def find_failure(call: Call, queue: Queue, request: ReceiveRequest, error: CqsError) -> CqsError | None:
    """Returns the error that the call's client gets after its poll has failed, or None if the call is to pause."""
    if request.attempt_id and isinstance(error, StoreBehind):  # That would promise that it had no effect.
        return StoreUnavailable(str(error))
    may_have_lost = isinstance(error, OutcomeUnknown) and (request.is_pop or queue.is_single_delivery)
    is_harmful = request.attempt_id or may_have_lost or is_from_command(call.head)
    return error if is_harmful or not _is_behind(call.engine, error) else None


async def pause(call: Call, queue: Queue, wait_ms: int) -> bool:
    """Pauses a receive that may wait this long in all, and returns whether it is to poll again. Raises
    QueueDoesNotExist, and what `Call.is_still_wanted` raises."""
    engine = call.engine
    assert call.polled_s is not None
    await engine.clock.sleep(engine.rng.uniform(PAUSE_S_MIN, PAUSE_S_MAX))
    call.waited_ms = round(1_000 * (engine.clock.monotonic_s() - call.polled_s))
    if call.waited_ms >= engine.waiters.limit_wait_ms(wait_ms) or not call.is_still_wanted(queue):
        return False
    call.target = receive.get_current(engine, queue)
    return True
