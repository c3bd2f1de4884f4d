"""Derives a queue's flow controls from its tags.

A tag takes effect when it is set. So one that a strict or an older server has stored stays without effect, and in
particular no queue gets an archive whose setter's rights were not checked.
"""

from collections.abc import Container

from msgspec.structs import replace

from cqs.model.flow import Flow, record_backoff
from cqs.model.options.table import FLOW_TAGS
from cqs.model.queue import Queue
from cqs.service.engine import Engine


def derive(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Returns `after` with the flow controls of the tags that differ from those of `before`, and with a record of a
    back-off that it no longer has. Raises as `apply`."""
    old = before.tags if before else {}
    after = apply(engine, after, [one.name for one in FLOW_TAGS if after.tags.get(one.name) != old.get(one.name)])
    if before is not None and (replaced := (before.flow or Flow()).backoff) != (after.flow or Flow()).backoff:
        return replace(after, past_backoffs=record_backoff(before.past_backoffs, replaced, engine.clock.now_ms()))
    return after


def apply(engine: Engine, queue: Queue, names: Container[str]) -> Queue:
    """Returns the queue with the flow controls that the tags with these names ask for. A strict server begins no
    control, but can end one. Raises InvalidParameterValue."""
    tags = {} if engine.tuning.is_strict else queue.tags
    flow = replace(queue.flow or Flow(), **{one.field: one.parse(tags) for one in FLOW_TAGS if one.name in names})
    return replace(queue, flow=None if flow == Flow() else flow)
