"""Does a publish's part in letting a subscription with a ReplayPolicy get every message, with no gap.

A publish stores its entries, and then reads the topic again. A replay changes the topic, and then reads the entries. So
whenever the replay may have missed an entry, the publish learns of it.

On a standard topic the subscription gets new messages at once, and the replay adds the old ones:

    a publish                               a new subscription
    ─────────                               ──────────────────
    reads the topic: no such subscription
                                            is stored; the replay reads the history, which lacks m
    stores the entry of m
    reads the topic: it has joined since ─► delivers m itself

On a FIFO topic no new message may overtake an old one. So publishes leave the subscription out until the replay has
reached the present. The replay reads up to a horizon, which it stores first, and then moves the horizon on:

    the topic says          the publish of m, whose entry is stored
    ──────────────          ───────────────────────────────────────
    READING, horizon ≤ m    is done: the replay will find m
    READING, horizon > m    adds m to the late entries, which the replay delivers before any later message
    JOINING                 waits, while the replay delivers the last entries
    joined since            delivers m itself, and the queue ignores that if the replay has found m too

The repeat of a FIFO publish that broke off after its write is a duplicate. It takes these steps for the stored entry.
"""

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from cqs.errors import OutcomeUnknown, after_a_write
from cqs.model import ids
from cqs.model.history import Replay, Stage
from cqs.model.message import Message
from cqs.model.topic import Subscription, Topic
from cqs.service.engine import Engine
from cqs.service.history import entries, rules
from cqs.service.history.delivery import Delivery
from cqs.service.topics.registry import CompiledTopic

WAIT_S_MAX = 15.0
"""How long a publish waits for a subscription to join, which is longer than a new leader needs to take over."""
PAUSE_S_MIN, PAUSE_S_MAX = 0.005, 0.2
_STORED = "The message is stored, but a subscriber that is catching up may lack it. Publish it again."


async def complete(engine: Engine, known: CompiledTopic, stored: Sequence[Message], duplicates: Sequence[int]) -> None:
    """Returns once every subscription that the publish has left out has its messages, or will get them from its replay.
    `known` is the topic as the publish knew it, and `duplicates` are addresses. Raises OutcomeUnknown."""
    until_s, pause_s = engine.clock.monotonic_s() + WAIT_S_MAX, PAUSE_S_MIN
    with after_a_write(_STORED):
        while (current := await engine.topics.find(known.topic.key)) and current.topic.uid == known.topic.uid:
            if not (current.is_catching_up or current.joined_ms > (0 if duplicates else known.joined_ms)):
                return
            if duplicates:
                stored, duplicates = [*await entries.read(engine, current.topic, duplicates), *stored], ()
            if await _serve_all(engine, current.topic, stored):
                return
            if engine.clock.monotonic_s() >= until_s:
                raise OutcomeUnknown(_STORED)
            await engine.clock.sleep(pause_s := min(2 * pause_s, PAUSE_S_MAX))


async def _serve_all(engine: Engine, topic: Topic, stored: Sequence[Message]) -> bool:
    """Takes the step of the table for each subscription. Returns False if the publish must look again."""
    replaying = [(one, one.replay) for one in topic.subscriptions if one.replay and not one.is_pending]
    if any(replay.stage is Stage.JOINING for _, replay in replaying):
        return False
    for subscription, replay in replaying:
        span = rules.read_span(subscription)
        if span.until_ms or not (wanted := [one for one in stored if one.sent_ms >= span.since_ms]):
            continue
        if replay.joined_ms:
            if owed := [one for one in wanted if entries.split_details(one)[1].joined_ms < replay.joined_ms]:
                await Delivery(engine, topic, subscription, replay.id).send(owed, is_retry=True)
        elif late := [ids.text_of(one.address) for one in wanted if ids.ms_of(one.address) < replay.horizon_ms]:
            noted = await edit_replay(engine, topic, subscription, replay.id, partial(_add_late, late))
            if noted is None or noted.stage is not Stage.READING:
                return False
    return True


def _add_late(late_ids: Sequence[str], _: Topic, replay: Replay) -> Replay:
    merged = tuple(dict.fromkeys([*replay.late_ids, *late_ids]))
    return replace(replay, late_ids=merged) if replay.stage is Stage.READING else replay


async def edit_replay(
    engine: Engine, topic: Topic, subscription: Subscription, replay_id: str, change: Callable[[Topic, Replay], Replay]
) -> Replay | None:
    """Stores what `change` makes of a replay that is still active, and returns the replay as it then is. Returns None
    if the subscription no longer has that replay. Raises StoreUnavailable, OutcomeUnknown."""

    def find(current: Topic | None) -> Subscription | None:
        one = current and current.find_subscription(subscription.id)
        return one if one and one.replay and one.replay.id == replay_id else None

    def change_topic(current: Topic | None) -> Topic | None:
        if current and (one := find(current)) and one.replay and one.replay.is_active:
            return current.with_subscription(replace(one, replay=change(current, one.replay)))
        return current

    changed = find(await engine.topics.edit(topic.key, change_topic))
    return changed.replay if changed else None
