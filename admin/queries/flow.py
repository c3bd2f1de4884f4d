"""Describes a queue's flow controls in words."""

from cqs.cache.holds import Hold
from cqs.model.flow import Flow
from cqs.model.queue import Queue
from cqs.service.engine import Engine

from ..render.formats import counted, duration


def describe_limits(flow: Flow | None) -> dict[Hold, str]:
    """Returns a phrase for each limit that is set, such as "rate of 20 deliveries a second"."""
    phrases: dict[Hold, str] = {}
    if flow is None:
        return phrases
    if flow.rate:
        phrases[Hold.RATE] = f"rate of {flow.rate:,g} {'delivery' if flow.rate == 1 else 'deliveries'} a second"
    if flow.concurrency:
        phrases[Hold.CONCURRENCY] = f"concurrency of {counted(flow.concurrency, 'message')} in flight"
    if flow.backoff:
        phrases[Hold.BACKOFF] = f"back-off of {duration(flow.backoff.min_ms)} to {duration(flow.backoff.max_ms)}"
    if flow.messages_max:
        phrases[Hold.MAX_MESSAGES] = f"maximum of {counted(flow.messages_max, 'message')}"
    return phrases


def describe_holds(engine: Engine, queue: Queue) -> dict[Hold, str]:
    """Returns a sentence for each limit that held the queue back when it was last counted."""
    endings = {Hold.BACKOFF: ", or by its messages' own delays.", Hold.MAX_MESSAGES: ": sends are refused."}
    told = {one: f"Held back by its {text}{endings.get(one, '.')}" for one, text in describe_limits(queue.flow).items()}
    told[Hold.CACHE] = "Its limits can't be counted without the cache, so it delivers less, or nothing."
    holds = engine.metrics.depths.holds.get(queue.uid, {})
    return {one: text for one, text in told.items() if holds.get(one)}
