"""What a topic's history costs a publish, a replay and a start, as the history grows.

    python -m benchmarks.history                                        # SQLite; about a minute
    python -m benchmarks.history --store postgres --sizes 1000 200000

The service runs in this process, without HTTP, on a FIFO topic. The older entries are written straight to the store,
one for each millisecond. The clock is moved by hand, so no figure includes a pause. The replay of everything ends after
`--replayed` messages. Each figure in µs is for one message.
"""

import tempfile
import time
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import uvloop
from msgspec.structs import replace

from benchmarks import table
from cqs.model import ids
from cqs.model.identity import Caller, Mode
from cqs.model.topic import Notification, Topic, TopicName
from cqs.service.history import entries, replays, upkeep
from cqs.service.history.rules import Span
from cqs.service.moves.runner import Mover
from cqs.service.topics import publish as publishing
from cqs.service.topics import subscriptions, topics
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.testing.clock import ManualClock
from tests.contract.postgres.home import PostgresHome
from tests.contract.sqlite.home import SqliteHome
from tests.support.engine import ACCOUNT, Bench, make_bench
from tests.support.postgres_server import run_postgres

PUBLISHES, WRITTEN_AT_ONCE = 500, 5_000
BODY = "x" * 120


@contextmanager
def provide_home(kind: str, clock: ManualClock) -> Iterator[Any]:
    if kind == "postgres":
        with run_postgres() as host:
            yield PostgresHome(host, clock)  # type: ignore[no-untyped-call]
    else:
        with tempfile.TemporaryDirectory() as folder:
            yield SqliteHome(Path(folder, "data"), clock)


async def start(home: Any, clock: ManualClock, seed: int) -> Bench:
    """Opens the store, and starts the service on it."""
    store = await home.open()
    store.open = lambda: clock.sleep(0)  # The bench would open it again.
    return await make_bench(store=store, clock=clock, seed=seed)


async def time_us(work: Awaitable[object], count: int = 1) -> int:
    began_s = time.perf_counter()
    await work
    return round(1e6 * (time.perf_counter() - began_s) / count)


async def create_topic(bench: Bench, name: str, **attributes: str) -> Topic:
    return await topics.create(bench.engine, TopicName(ACCOUNT, name), {"FifoTopic": "true", **attributes}, {})


async def subscribe(bench: Bench, topic: Topic) -> Topic:
    """Subscribes a new queue, and returns the topic as it then is."""
    queue = await bench.create(topic.name)
    new = subscriptions.draft(bench.engine, topic, Caller(account=ACCOUNT), queue.arn, {"RawMessageDelivery": "true"})
    return topic.with_subscription(await subscriptions.subscribe(bench.engine, topic, new))


async def publish(bench: Bench, topic: Topic, dedup_id: str) -> str:
    """Returns the message's id."""
    compiled = await bench.engine.topics.find(topic.key)
    assert compiled is not None
    notification, origin = (
        Notification(message=BODY, group="g", dedup_id=dedup_id),
        publishing.Origin(Mode.OPEN, "", ""),
    )
    return (await publishing.publish(bench.engine, compiled, [notification], origin))[0].message_id


async def fill(bench: Bench, topic: Topic, count: int) -> None:
    """Publishes one message, and stores copies of its entry until there are `count`."""
    first_id = await publish(bench, topic, "first")
    (entry,) = await entries.read(bench.engine, topic, [ids.parse(first_id) or 0])
    for done in range(1, count, WRITTEN_AT_ONCE):
        copies = []
        for _ in range(min(WRITTEN_AT_ONCE, count - done)):
            bench.clock.advance_ms(1)
            address, now_ms = bench.engine.addresses.next(), bench.clock.now_ms()
            copies.append(replace(entry, address=address, sent_ms=now_ms, sequence=now_ms << SEQUENCE_MS_SHIFT))
        await bench.engine.store.append(topic.as_history(), copies)
    bench.clock.advance_ms(120_000)


async def publish_all(bench: Bench, topic: Topic) -> None:
    for number in range(PUBLISHES):
        await publish(bench, topic, str(number))


async def replay(bench: Bench, topic: Topic, since_ms: int, count: int) -> None:
    """Replays to the end, or from the beginning until `count` messages are delivered."""
    handle = await replays.start(bench.engine, topic, topic.subscriptions[0], Span(since_ms, None, 0))
    mover = Mover(bench.engine, handle)
    while (task := bench.engine.moves.get(handle)) and (since_ms or task.moved < count):
        if (wait_ms := await mover.step()) is None:
            break
        bench.clock.advance_ms(wait_ms or 1)
    assert task and task.moved >= count


async def measure(home: Any, clock: ManualClock, size: int, replayed: int) -> table.Row:
    bench = await start(home, clock, 1)
    plain = await create_topic(bench, "plain.fifo")
    topic = await create_topic(bench, "kept.fifo", ArchivePolicy='{"MessageRetentionPeriod": 1}')
    await fill(bench, topic, size)
    await home.close()
    began_s = time.perf_counter()
    bench = await start(home, clock, 2)
    row: table.Row = {"older entries": size, "start ms": round(1e3 * (time.perf_counter() - began_s))}
    row["first count µs"] = await time_us(upkeep.run_round(bench.engine), size)
    row["next round ms"] = await time_us(upkeep.run_round(bench.engine), 1_000)
    plain, topic, count = await subscribe(bench, plain), await subscribe(bench, topic), min(size, replayed)
    row["publish µs"] = await time_us(publish_all(bench, plain), PUBLISHES)
    row["publish with history µs"] = await time_us(publish_all(bench, topic), PUBLISHES)
    row["replay of the last minute µs"] = await time_us(
        replay(bench, topic, clock.now_ms() - 60_000, PUBLISHES), PUBLISHES
    )
    row["replay of everything µs"] = await time_us(replay(bench, topic, 0, count), count)
    await home.close()
    return row


def main() -> None:
    parser = table.build_parser("history", __doc__)
    parser.add_argument("--store", choices=["sqlite", "postgres"], default="sqlite")
    parser.add_argument("--sizes", type=int, nargs="+", default=[1_000, 1_000_000], help="numbers of older entries")
    parser.add_argument("--replayed", type=int, default=100_000, help="messages at most (default: %(default)s)")
    options, rows = parser.parse_args(), []
    if min(options.replayed, *options.sizes) <= 0:
        parser.error("give sizes and a number of replayed messages above 0")
    for size in options.sizes:
        with provide_home(options.store, clock := ManualClock()) as home:
            rows.append(uvloop.run(measure(home, clock, size, options.replayed)))
    table.save(parser, rows)


if __name__ == "__main__":
    main()
