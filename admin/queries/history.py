"""Reads a message's history from this node's memory and from the journal, as far as the viewer may see it.

Each queue and topic that an event names is judged by its recorded account and name. A policy is deleted with its queue
or topic. Unless this node remembers that policy, only an administrator, who could have changed it, sees the events.
"""

from collections.abc import Set

from msgspec.structs import replace

from cqs.events import EventName, Line
from cqs.model import ids
from cqs.model.identity import Role
from cqs.model.queue import QueueName, name_of_arn
from cqs.model.topic import INTERNAL_ACCOUNTS, TopicName

from ..context import RequestContext
from ..state.history import History
from .topics import may_read_topic


async def read_recent(context: RequestContext, trail: Set[int]) -> History:
    """Returns what this node remembers of the addresses of a trail (`RecentEvents.follow`). Raises StoreUnavailable."""
    return await _censor(context, context.console.recent_events.read_history(trail))


async def read_journal(context: RequestContext, wanted: str) -> tuple[History | None, set[str]]:
    """Returns the journal's history of a message, and all ids to which its events lead. The history is None if the
    journal is off or can't know such an id. Raises StoreUnavailable, and ServiceUnavailable while it is busy."""
    console = context.console
    if console.about.journal is None or ids.parse(wanted) is None:
        return None, {wanted}
    names = set(ids.texts_of(sorted(console.recent_events.follow([wanted]))))
    found = await console.searches.search(console.about.journal, names, context.account)
    names.update(name for line in found.lines for name in (line.address, line.to_address) if name)
    return await _censor(context, found), names


def _sees_deleted(context: RequestContext) -> bool:
    """Returns whether the viewer sees the events of a deleted queue or topic whose policy is no longer known."""
    return context.console.about.is_open or context.viewer.role is Role.ADMINISTRATOR


async def _censor(context: RequestContext, history: History) -> History:
    censored = [await _censor_line(context, line) for line in history.lines]
    return history._replace(lines=[line for line in censored if line is not None])


async def _censor_line(context: RequestContext, line: Line) -> Line | None:
    """Returns the event without the names that the viewer may not see, or None if it may not be seen at all. A move is
    seen from either end, and a copy that no subscriber's queue took is seen from its topic."""
    if not context.is_server_account:
        line = replace(line, node="")
    if line.topic and not await _may_read_topic(context, line):
        line = replace(line, topic="", endpoint="", reason="")
    if (subscriber := name_of_arn(line.endpoint)) and not _may_read_queue(context, subscriber):
        line = replace(line, endpoint="", reason="")
    if line.to_queue and not _may_read_queue(context, QueueName(line.account, line.to_queue), line.to_uid):
        line = replace(line, to_queue="")
    if not line.queue or line.account in INTERNAL_ACCOUNTS:
        return replace(line, queue="") if line.topic else None
    if _may_read_queue(context, QueueName(line.account, line.queue), line.uid):
        return line
    return replace(line, queue="") if line.event is EventName.MOVED and line.to_queue else None


def _may_read_queue(context: RequestContext, name: QueueName, uid: int | None = None) -> bool:
    """Returns whether the viewer may read the queue that has this name now, and the one that had it with this uid."""
    present = context.console.engine.registry.get(name)
    if not context.viewer.sees(name.account) or (present and not context.may_on_queue("GetMessage", present)):
        return False
    if present and uid in (None, present.uid):
        return True
    deleted = None if uid is None else context.console.recent_events.get_deleted(uid)
    return context.may_on_queue("GetMessage", deleted) if deleted else _sees_deleted(context)


async def _may_read_topic(context: RequestContext, line: Line) -> bool:
    name = TopicName(*line.topic.split(":")[-2:])
    if not context.viewer.sees(name.account):
        return False
    present = await context.console.engine.topics.find(name)
    if present and not may_read_topic(context, present.topic):
        return False
    return (present is not None and present.topic.created_ms <= line.at_ms) or _sees_deleted(context)
