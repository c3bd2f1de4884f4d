"""Fixes the scope of a move task: which messages it moves. They are those that match, and that the source held when the
user confirmed the move. Functions raise as `cqs.service.matches`."""

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from cqs.model import ids
from cqs.model.cutoff import Cutoff, parse_cutoff
from cqs.model.message_filter import EVERYTHING, Filter
from cqs.model.queue import Queue
from cqs.service import counts, matches
from cqs.service.engine import Engine
from cqs.service.topics.undelivered import Subscriber, find_owner
from cqs.store.interface import MoveScope, MoveStatus, MoveTask


class Confirmed(NamedTuple):
    """Holds the cutoff of the messages that a user has agreed to move, and their number if they were counted."""

    cutoff: Cutoff
    total: int | None


class Preview(NamedTuple):
    """Says what a redrive would move. `stopped` is the earlier task whose rest that is, if any."""

    cutoff: Cutoff
    matches: matches.Matches
    stopped: MoveTask | None = None

    def confirm(self) -> Confirmed:
        return Confirmed(self.cutoff, self.matches.found if self.matches.is_whole else None)


async def preview(engine: Engine, source: Queue, wanted: Filter, only_of: Subscriber | None = None) -> Preview:
    """Chooses and counts the messages of a redrive. With `only_of`, they are the copies that this subscriber did not
    get. The table of tasks must be current.

    The messages of an archive come back when consumers delete them. So if its last redrive has stopped early, a repeat
    keeps the cutoff of that one while any of its messages are left."""
    is_wanted = _combine(source, wanted, only_of)
    if (stopped := _find_stopped(engine, source, wanted)) and stopped.scope:
        cutoff, earlier = read_cutoff(stopped.scope), stopped.scope.filter
        if await matches.is_any(engine, source, lambda one: earlier.matches(one) and is_wanted(one), wanted, cutoff):
            return Preview(cutoff, await matches.count(engine, source, is_wanted, wanted, cutoff), stopped)
    if wanted.is_empty and only_of is None:
        ready = (await counts.count(engine, source)).ready
        return Preview(await matches.take_cutoff(engine, source), matches.Matches(ready, ready, is_whole=True))
    cutoff = await matches.take_cutoff(engine, source)
    return Preview(cutoff, await matches.count(engine, source, is_wanted, wanted, cutoff))


def _find_stopped(engine: Engine, source: Queue, wanted: Filter) -> MoveTask | None:
    """Returns the last task of an archive, if it has stopped early and had this filter. The times may differ, since
    a command can give them relative to now."""
    for last in engine.moves.of_source(source.key, 1) if engine.registry.list_archive_sources(source) else ():
        is_stopped = last.status in (MoveStatus.FAILED, MoveStatus.CANCELLED) and last.source_uid == source.uid
        if is_stopped and last.scope and _without_times(last.scope.filter) == _without_times(wanted):
            return last
    return None


def _without_times(wanted: Filter) -> Filter:
    return replace(wanted, since_ms=None, until_ms=None)


def read_scope(task: MoveTask) -> MoveScope:
    """Returns the task's scope. A task that was stored without one moves as many messages as were ready at its
    start."""
    end_id = ids.text_of(ids.first_at(task.started_ms + 1))
    return task.scope or MoveScope(EVERYTHING, end_id, task.to_move, count_max=task.to_move)


def read_cutoff(scope: MoveScope) -> Cutoff:
    return parse_cutoff(scope.cutoff or scope.end_id)


def build_condition(source: Queue, scope: MoveScope, subscribers: Sequence[Subscriber]) -> matches.Condition:
    """Returns the condition of the scope's messages. `subscribers` are its subscriptions, as they are now."""
    if scope.is_of_subscription and not subscribers:
        return lambda _: False
    return _combine(source, scope.filter, subscribers[0] if scope.is_of_subscription else None)


def _combine(source: Queue, wanted: Filter, only_of: Subscriber | None) -> matches.Condition:
    if only_of is None:
        return wanted.matches
    return lambda one: find_owner([only_of], source, one) is not None and wanted.matches(one)
