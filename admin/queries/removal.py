"""Finds what stands against purging or deleting queues: the rule of one purge a minute, and whatever uses them."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import chain

from cqs.errors import CqsError, PurgeQueueInProgress
from cqs.model.limits import PURGE_WAIT_MS
from cqs.model.queue import Queue, QueueName, name_of_arn
from cqs.service import queues
from cqs.service.archive_rules import describe_use, order_for_deletion
from cqs.service.topics import topics

from ..context import RequestContext
from ..render.formats import counted

NAMED_MAX = 3


def find_unpurgeable(context: RequestContext, chosen: Sequence[Queue]) -> dict[str, str]:
    """Returns why queues can't be purged now, by their names. A purge that waits for its undo delay counts as done."""
    engine, refused = context.console.engine, {}
    accounts = {queue.account for queue in chosen} if engine.tuning.is_purge_wait_on else ()
    notices = [one for account in accounts for one in context.console.pending_changes.notices.list_shown(account)]
    awaited = [one for one in notices if one.is_unfinished and context.now_ms < one.due_ms + PURGE_WAIT_MS]
    waiting = {uid for one in awaited for uid in one.purged_uids}
    for queue in chosen:
        try:
            queues.check_purge(engine, queue)
        except CqsError as error:
            refused[queue.name] = str(error)
        if queue.uid in waiting:
            refused[queue.name] = f"A purge is already waiting. {PurgeQueueInProgress(queue.name)}"
    return refused


def find_undeletable(context: RequestContext, chosen: Sequence[Queue]) -> dict[str, str]:
    """Returns why queues can't be deleted, by their names: each is the archive of a queue that stays."""
    registry, going, refused = context.console.engine.registry, {queue.uid for queue in chosen}, {}
    for queue in chain.from_iterable(order_for_deletion(chosen)):
        if source := next((one for one in registry.list_archive_sources(queue) if one.uid not in going), None):
            refused[queue.name] = describe_use(queue, source)
            going.discard(queue.uid)
    return refused


async def list_uses(context: RequestContext, chosen: Sequence[Queue]) -> list[str]:
    """Returns a sentence for each way in which the queues are used by topics, or by queues that are not among them."""
    uses = [*find_undeletable(context, chosen).values(), *_list_queue_uses(context, chosen)]
    subscribed: dict[QueueName | None, dict[str, None]] = {}
    dead_lettering: dict[QueueName | None, dict[str, None]] = {}
    with suppress(CqsError):
        for topic in await topics.list_all(context.console.engine):
            for one in topic.subscriptions if context.viewer.sees(topic.account) else ():
                if one.is_queue:
                    subscribed.setdefault(name_of_arn(one.endpoint), {})[topic.name] = None
                dead_lettering.setdefault(name_of_arn(one.dead_letter_arn), {})[topic.name] = None
    for queue in chosen:
        if names := subscribed.get(queue.key):
            uses.append(f"{queue.name} is subscribed to {join_names(list(names), 'topic')}. The subscription stays.")
        if names := dead_lettering.get(queue.key):
            whose = f"a subscription to {join_names(list(names), 'topic')}"
            uses.append(f"{queue.name} is the dead-letter queue of {whose}.")
    return uses


def _list_queue_uses(context: RequestContext, chosen: Sequence[Queue]) -> Iterator[str]:
    registry, going = context.console.engine.registry, {queue.uid for queue in chosen}
    for queue in chosen:
        if names := [one.name for one in registry.sources(queue, "", len(registry)) if one.uid not in going]:
            yield (
                f"{queue.name} is the dead-letter queue of {join_names(names, 'queue')}. Without it, messages that "
                "keep failing there are delivered again until they expire."
            )


def join_names(names: Sequence[str], noun: str) -> str:
    """Joins the names for a sentence, or the first few if there are many."""
    shown = names[:NAMED_MAX] if len(names) > NAMED_MAX else names[:-1]
    rest = counted(len(names) - NAMED_MAX, f"more {noun}") if len(names) > NAMED_MAX else names[-1]
    return f"{', '.join(shown)} and {rest}" if shown else rest
