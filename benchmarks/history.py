"""What a topic's history costs a publish, a replay and a start, as the history grows.

    python -m benchmarks.history                                        # SQLite; about two minutes
    python -m benchmarks.history --store postgres --sizes 1000 200000

The service runs in this process, without HTTP, on a FIFO topic. The older entries are written straight to the store,
one for each millisecond. The clock is moved by hand, so no figure includes a pause. The replay of everything ends after
`--replayed` messages, and each figure but the start is for one message.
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
from cqs.service.history import entries, replays, upkeep
from cqs.service.history.rules import Span
from cqs.service.moves.runner import Mover
from cqs.service.topics import topics
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.testing.clock import ManualClock
from tests.contract.postgres.home import PostgresHome
from tests.contract.sqlite.home import SqliteHome
from tests.support.engine import Bench, make_bench
from tests.support.postgres_server import run_postgres
from tests.unit.service.history.replaying import create_with_history, take_step
from tests.unit.service.topics.publishing import create_topic, listen, publish

PUBLISHES, WRITTEN_AT_ONCE = 500, 5_000
BODY = "x" * 120


@contextmanager
def provide_home(kind: str, clock: ManualClock) -> Iterator[Any]:
    if kind == "postgres":
        with run_postgres() as host:
            yield PostgresHome(host, clock)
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


async def fill(bench: Bench, topic: Any, count: int) -> None:
    """Publishes one message, and stores copies of its entry until there are `count`."""
    (first,) = await publish(bench, topic, BODY)
    (entry,) = await entries.read(bench.engine, topic, [ids.parse(first.message_id) or 0])
    for done in range(1, count, WRITTEN_AT_ONCE):
        copies = []
        for _ in range(min(WRITTEN_AT_ONCE, count - done)):
            bench.clock.advance_ms(1)
            address, now_ms = bench.engine.addresses.next(), bench.clock.now_ms()
            copies.append(replace(entry, address=address, sent_ms=now_ms, sequence=now_ms << SEQUENCE_MS_SHIFT))
        await bench.engine.store.append(topic.as_history(), copies)
    bench.clock.advance_ms(120_000)


async def publish_all(bench: Bench, topic: Any) -> None:
    for number in range(PUBLISHES):
        await publish(bench, topic, f"{number}-{BODY}")


async def replay(bench: Bench, topic: Any, since_ms: int, count: int) -> None:
    """Replays to the end, or from the beginning until `count` messages are delivered."""
    handle = await replays.start(bench.engine, topic, topic.subscriptions[0], Span(since_ms, None, 0))
    mover = Mover(bench.engine, handle)
    while await take_step(bench, mover) and not (since_ms == 0 and bench.engine.moves.get(handle).moved >= count):
        pass
    assert bench.engine.moves.get(handle).moved >= count


async def measure(home: Any, clock: ManualClock, size: int, replayed: int) -> table.Row:
    bench = await start(home, clock, 1)
    plain, topic = await create_topic(bench, "plain.fifo"), await create_with_history(bench)
    await fill(bench, topic, size)
    await home.close()
    began_s = time.perf_counter()
    bench = await start(home, clock, 2)
    row: table.Row = {"older entries": size, "start ms": round(1e3 * (time.perf_counter() - began_s))}
    row["first count µs"] = await time_us(upkeep.run_round(bench.engine), size)
    row["next round ms"] = await time_us(upkeep.run_round(bench.engine), 1_000)
    await listen(bench, plain, "a.fifo")
    await listen(bench, topic, "b.fifo")
    row["publish µs"] = await time_us(publish_all(bench, plain), PUBLISHES)
    row["publish with history µs"] = await time_us(publish_all(bench, topic), PUBLISHES)
    topic, count = await topics.find(bench.engine, topic.key), min(size, replayed)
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
