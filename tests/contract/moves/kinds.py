"""The table of the kinds of move. To add one, write a function that moves all messages of a source, and add a row."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from enum import Flag, auto

from cqs.model import ids
from cqs.model.queue import Queue, Redrive
from cqs.service import queues
from cqs.service.topics import kept
from tests.contract.moves.site import OTHER_ACCOUNT, Site
from tests.support.engine import ACCOUNT
from tests.support.moves import finish
from tests.unit.service.topics.publishing import create_topic, subscribe

TENANT = "acme"
"""All messages have groups of this tenant."""
TEXT = "order"
"""All bodies contain this."""


class Rule(Flag):
    ORDER = auto()
    """A message keeps its place in its group."""
    ENCRYPTION = auto()
    """A message that was encrypted stays so."""
    TIMES = auto()
    """A message keeps the time of its arrival, and the time at which it is due."""
    FIXED = auto()
    """What arrives during the move stays."""
    RESUMES = auto()
    """A repeated command goes on where the first one stopped."""
    TRUTHFUL = auto()
    """A move that leaves a chosen message behind fails."""
    OVERFILLS = auto()
    """The move passes the target's `cqs:max-messages`."""
    TASK = auto()
    """The move is a task, which is listed, runs alone on its source, and stops at a full target."""


@dataclass(frozen=True, slots=True)
class Kind:
    """`move` returns whether the move has reported success. With `is_to_other_account`, the target has the source's
    name, in the other account. With `is_of_pools`, both are pools. With `is_of_kept_copies`, the source is the queue in
    which a topic keeps the copies for the target."""

    name: str
    move: Callable[[Site, Queue, Queue], Awaitable[bool]]
    rules: Rule
    is_to_other_account: bool = False
    is_of_pools: bool = False
    is_of_kept_copies: bool = False

    @property
    def has_consumers(self) -> bool:
        """Whether the move is a task that a consumer of its source can get in the way of."""
        return Rule.TASK in self.rules and not self.is_of_kept_copies

    async def create_source(self, site: Site, *, is_ordered: bool, tags=None, **settings) -> Queue:
        if self.is_of_kept_copies:
            topic = await create_topic(site.bench, "news" + ".fifo" * is_ordered)
            subscription = await subscribe(site.bench, topic, "target" + ".fifo" * is_ordered)
            holder = await kept.find_or_create(site.bench.engine, topic, subscription)
            return await queues.change_settings(site.bench.engine, holder, settings)
        return await self._create(site, "source", ACCOUNT, is_ordered, tags, settings)

    async def create_target(self, site: Site, *, is_ordered: bool, tags=None, **settings) -> Queue:
        name, account = ("source", OTHER_ACCOUNT) if self.is_to_other_account else ("target", ACCOUNT)
        return await self._create(site, name, account, is_ordered, tags, settings)

    async def _create(self, site, name, account, is_ordered, tags, settings) -> Queue:
        if self.is_of_pools:
            return await site.create(name, {"cqs:pool": "true", **(tags or {})}, account, **settings)
        return await site.create(name + ".fifo" * is_ordered, tags, account, **settings)


async def export_and_import(site: Site, source: Queue, _: Queue) -> bool:
    export = await site.shell.text("export", source.name)
    return (await site.other_shell.run("import", given=export)).exit_code == 0


async def migrate(site: Site, source: Queue, _: Queue) -> bool:
    """The suite gives the other account as TO_AWS_ACCESS_KEY_ID."""
    return (await site.shell.run("migrate", source.name, "--from", site.endpoint, "--wait", "0")).exit_code == 0


async def move_tenant(site: Site, source: Queue, target: Queue) -> bool:
    url = f"{site.endpoint}/{target.account}/{target.name}"
    return (await site.shell.run("move-tenant", source.name, TENANT, "--to", url)).exit_code == 0


async def dead_letter(site: Site, source: Queue, target: Queue) -> bool:
    bench = site.bench
    source = await queues.change_settings(bench.engine, source, {"redrive": Redrive(target.arn, 1)})
    for _ in range(2 * len(await bench.stored(source))):
        await bench.receive(source, visibility_ms=0)
    await bench.engine.background.drain()
    return True


async def archive(site: Site, source: Queue, target: Queue) -> bool:
    await site.shell.text("set", source.name, "--tag", f"cqs:archive={target.name}")
    await site.drain(source)
    return True


async def redrive(site: Site, source: Queue, target: Queue, *options: str) -> bool:
    await site.create(source.name.replace("source", "failing"), redrive=Redrive(source.arn, 1))
    return await _run_task(site, source.name, "--to", target.name, *options)


async def _run_task(site: Site, *arguments: str) -> bool:
    started = await site.shell.run("redrive", *arguments)
    return not started.exit_code and (await finish(site.bench.engine, started.stdout.strip())).status == "COMPLETED"


async def _subscribe(site: Site, source: Queue, target: Queue) -> str:
    """Makes the source the dead-letter queue of the target's subscription. Returns the topic's name."""
    topic = await create_topic(site.bench, source.name.replace("source", "news"))
    await subscribe(site.bench, topic, target.name, dead_letters=source.name)
    return topic.name


async def redrive_to_subscribers(site: Site, source: Queue, target: Queue) -> bool:
    await _subscribe(site, source, target)
    return await _run_task(site, source.name)


async def redrive_dead_letters(site: Site, source: Queue, target: Queue) -> bool:
    topic = await _subscribe(site, source, target)
    return (await site.shell.run("topic", "redrive", topic, target.name, "--dead-letters")).exit_code == 0


async def redrive_kept_copies(site: Site, source: Queue, target: Queue) -> bool:
    return (await site.shell.run("topic", "redrive", source.tags["topic"], target.name)).exit_code == 0


async def redrive_selected(site: Site, source: Queue, target: Queue) -> bool:
    return await redrive(site, source, target, "--contains", TEXT)


async def resend(site: Site, source: Queue, target: Queue) -> bool:
    for one in await site.bench.stored(source):
        await site.shell.text("resend", source.name, ids.text_of(one.address), "--to", target.name, "--delete")
    return True


_KEEPS = Rule.ORDER | Rule.ENCRYPTION
_REDRIVES = _KEEPS | Rule.FIXED | Rule.TASK
KINDS = (
    Kind("import", export_and_import, ~Rule.TASK, is_to_other_account=True),
    Kind("migrate", migrate, ~Rule.TASK, is_to_other_account=True),
    Kind("move-tenant", move_tenant, ~Rule.TASK, is_to_other_account=True, is_of_pools=True),
    Kind("dead letter", dead_letter, _KEEPS | Rule.OVERFILLS),
    Kind("archive", archive, _KEEPS | Rule.OVERFILLS),
    Kind("redrive", redrive, _REDRIVES),
    Kind("selective redrive", redrive_selected, _REDRIVES),
    Kind("redrive to subscribers", redrive_to_subscribers, _REDRIVES),
    Kind("a subscription's dead letters", redrive_dead_letters, _REDRIVES),
    Kind("kept copies", redrive_kept_copies, _REDRIVES, is_of_kept_copies=True),
    Kind("resend", resend, _KEEPS),
)
