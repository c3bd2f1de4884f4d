"""What a server logs about its environment, and how often."""

import contextlib
import re
from types import SimpleNamespace
from typing import cast

import pytest
from structlog.testing import capture_logs

from cqs.cache.interface import ServerReport
from cqs.cluster.membership import MISSED_MAX, Membership
from cqs.config import Config
from cqs.config.settings import Backends
from cqs.errors import StoreUnavailable
from cqs.server.runtime.backends import CacheServers
from cqs.server.runtime.readiness import SHED_CHECKS, Readiness
from cqs.store.backend import Health
from cqs.store.cassandra.backend import CassandraBackend
from cqs.store.coordination import MemoryCluster, MemoryCoordination, Node
from cqs.store.interface import StoreHost, StoreReport
from cqs.telemetry.journal.journal import Journal
from cqs.testing.clock import ManualClock
from cqs.util.disclosure import Refusal
from cqs.util.failures import CACHE, STORE, Work
from tests.support.cluster import Town
from tests.support.engine import make_bench


class Place:
    """A node with a store whose clock differs, and with Redis servers that have these problems."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.ahead_ms = 0
        self.problems: dict[str, list[str]] = {}
        self.coordination = MemoryCoordination(MemoryCluster(self.clock))
        self.coordination.now_ms = self.store_ms  # type: ignore[method-assign]
        self.coordination.is_reached = self.is_reached  # type: ignore[method-assign]
        self.refusal, self.health = "", Health()
        self.is_any_part_there, self.is_redis_lost = True, False
        self.membership = Membership(self.coordination, self.clock, Node(name="here", started_ms=0, beat_ms=0))
        cache = cast(CacheServers, SimpleNamespace(reports=self.reports))
        self.journal = SimpleNamespace(trouble="")
        self.surroundings = Readiness(lambda: self.health, cache, self.membership, cast(Journal, self.journal))

    async def is_reached(self) -> bool:
        return self.is_any_part_there

    async def store_ms(self) -> int:
        if self.refusal:
            raise StoreUnavailable(self.refusal)
        return self.clock.now_ms() - self.ahead_ms

    async def reports(self) -> dict[str, ServerReport]:
        return {
            name: ServerReport(problems=tuple(problems), is_lost=self.is_redis_lost)
            for name, problems in self.problems.items()
        }

    async def check(self, **problems: str) -> list[tuple[str, str]]:
        self.clock.advance_ms(5_000)  # The store's clock is read only at intervals.
        """Returns what a check logs, with these Redis servers and their problems."""
        self.problems = {name: [text] for name, text in problems.items()}
        with capture_logs() as logs:
            with contextlib.suppress(StoreUnavailable):
                await self.membership.send_heartbeat()
            await self.surroundings.check()
        return [(log["event"], log["reason"]) for log in logs]


@pytest.fixture
def place() -> Place:
    return Place()


async def test_a_trouble_is_logged_once_while_only_its_numbers_change_and_told_as_it_is_now(place: Place) -> None:
    logs = []
    for ahead_ms in (0, 3_600_000, 3_601_500, 3_700_000, 0, 0):
        place.ahead_ms = ahead_ms
        logs += await place.check()
        if ahead_ms == 3_700_000:
            assert [text.split(" the store's")[0] for text in place.surroundings.troubles] == [
                "This node's clock is 3700 s ahead of"
            ]

    assert [event for event, _ in logs] == ["trouble", "trouble_over"]
    assert place.surroundings.troubles == ()


async def test_troubles_of_two_servers_are_two_and_come_and_go_by_themselves(place: Place) -> None:
    assert await place.check(r1="3 keys too many", r2="3 keys too many") == [
        ("trouble", "Redis r1: 3 keys too many"),
        ("trouble", "Redis r2: 3 keys too many"),
    ]
    assert await place.check(r1="4 keys too many", r2="5 keys too many") == []
    assert await place.check(r2="6 keys too many") == [("trouble_over", "Redis r1: 4 keys too many")]
    assert await place.check(r2="away") == [
        ("trouble", "Redis r2: away"),
        ("trouble_over", "Redis r2: 6 keys too many"),
    ]


async def test_a_store_that_is_lost_as_a_whole_degrades_at_once_and_is_fatal_when_it_lasts(place: Place) -> None:
    place.is_any_part_there = False
    seen = []
    logs = []
    for beat in range(MISSED_MAX + 2):
        place.refusal = f"Cassandra at 10.0.0.1: no quorum ({beat})."
        logs += await place.check()
        seen.append((place.surroundings.fatal, *place.surroundings.troubles))
    place.refusal = ""
    logs += await place.check()

    for beat, (fatal, trouble) in enumerate(seen):
        assert f"no quorum ({beat})" in trouble
        assert fatal == (trouble if beat + 1 >= MISSED_MAX else "")
    assert (place.surroundings.fatal, place.surroundings.troubles) == ("", ())
    assert [event for event, _ in logs] == ["trouble", "trouble_over"]


async def test_a_store_of_which_a_part_answers_is_never_fatal(place: Place) -> None:
    place.refusal = "Cassandra at 10.0.0.1: no quorum."
    for _ in range(2 * MISSED_MAX):
        await place.check()

    assert place.surroundings.fatal == ""
    assert place.surroundings.troubles == (
        "The store is unreachable: sends and receives may fail. Cassandra at 10.0.0.1: no quorum.",
    )


async def test_a_single_beat_that_fails_between_good_ones_is_never_fatal(place: Place) -> None:
    place.is_any_part_there = False
    for beat in range(4 * MISSED_MAX):
        place.refusal = "no quorum" if beat % MISSED_MAX else ""
        await place.check()
        assert place.surroundings.fatal == ""


async def test_a_journal_that_can_not_be_written_is_a_trouble_until_it_can(place: Place) -> None:
    place.journal.trouble = "The event journal can't be written to /journal: No space left on device."

    assert await place.check() == [("trouble", place.journal.trouble)]
    assert place.surroundings.troubles == (place.journal.trouble,)
    assert place.surroundings.fatal == ""

    place.journal.trouble = ""
    assert [event for event, _ in await place.check()] == ["trouble_over"]


async def test_a_node_whose_lease_has_lapsed_names_the_trouble_of_the_store(place: Place) -> None:
    place.refusal = "Too few replicas answer."
    await place.check()
    assert place.surroundings.explain_refusal() == ""

    place.membership.exclusion.standby = "Its lease has lapsed."

    assert re.fullmatch(r"Its lease has lapsed\. .* Too few replicas answer\.", place.surroundings.explain_refusal())


async def test_a_password_that_cassandra_refuses_is_named(place: Place) -> None:
    hosts = (StoreHost(address="10.0.0.1"), StoreHost(address="10.0.0.2", refusal="user or password is wrong."))
    backend = CassandraBackend(Config(backends=Backends(cassandra=("10.0.0.1",))), place.clock)
    backend.report = lambda: StoreReport(hosts=hosts)
    place.health = backend.check_health()

    assert await place.check() == [("trouble", "Cassandra at 10.0.0.2: user or password is wrong.")]
    assert not place.surroundings.fatal

    place.refusal, place.is_any_part_there = "No node answers.", False
    for _ in range(MISSED_MAX):
        await place.check()
    assert "user or password is wrong." in place.surroundings.fatal


async def test_messages_held_after_a_jump_of_the_clock_are_a_trouble() -> None:
    bench = await make_bench()
    engine, cache = bench.engine, SimpleNamespace(reports=Place().reports)
    ready = Readiness(Health, cache, engine.cluster.membership, expiry=engine.coherence.expiry)
    queue = await bench.create("orders", retention_ms=60_000)
    await bench.send(queue, "one")
    bench.clock.set_ms(bench.clock.now_ms() + 600_000)
    await bench.receive(queue)
    await engine.background.drain()

    await ready.check()

    assert (ready.fatal, [one.split(".")[0] for one in ready.troubles]) == ("", ["The clock may be 600 s ahead"])


async def test_metrics_keep_the_first_words_of_a_trouble_while_it_lasts(place: Place) -> None:
    await place.check(a="it is full (101 of 100 MiB)")
    await place.check(a="it is full (102 of 100 MiB)")
    assert place.surroundings.list_first_texts() == ["Redis a: it is full (101 of 100 MiB)"]
    assert place.surroundings.list_public_texts() == ["Problem with: Redis. The server's log has the details."]

    await place.check()
    assert place.surroundings.list_first_texts() == []


@pytest.mark.parametrize("cause", [CACHE, STORE])
async def test_work_that_failed_for_a_problem_is_no_new_trouble_after_it_unless_it_fails_on(
    place: Place, cause: str
) -> None:
    failures = place.surroundings.failures
    failures.now_s = place.clock.monotonic_s

    async def fail(**problems: str) -> tuple[str, ...]:
        for _ in range(5):
            await place.check(**problems)
            failures.record(Work("sweep", "Nothing is swept."), 1, "No.", cause, retry_s=900)
        return place.surroundings.troubles

    place.health = Health("The disk is full.") if cause == STORE else Health()
    (trouble,) = await fail(**({"a": "it is full"} if cause == CACHE else {}))
    assert trouble.endswith(". Nothing is swept.")

    place.health = Health()
    assert [event for event, _ in await place.check()] == ["trouble_over"]
    assert await fail() == ("Nothing is swept. Background work keeps failing (sweep): No.",)


async def test_a_lost_data_centre_is_named_and_not_only_the_work_that_it_stops(place: Place) -> None:
    failures = place.surroundings.failures
    failures.now_s = place.clock.monotonic_s
    logs = []
    for problem in ("The read timed out.", *["No replica is alive."] * 5):
        place.membership.remote_problem = problem
        failures.record(Work("reconciliation", "Nothing is merged."), "", problem, STORE)
        logs += await place.check()

    assert logs == [("trouble", "Not every data centre answers. The read timed out.")]
    assert place.surroundings.troubles == ("Not every data centre answers. No replica is alive. Nothing is merged.",)
    assert place.surroundings.explain_refusal() == ""

    place.membership.remote_problem = ""
    assert [event for event, _ in await place.check()] == ["trouble_over"]
    assert place.surroundings.troubles == ()


async def test_the_loss_of_the_only_redis_is_told_once_and_without_the_effects_of_background_work(place: Place) -> None:
    failures, place.is_redis_lost = place.surroundings.failures, True
    failures.now_s = place.clock.monotonic_s
    logs = []
    for reason in ("no answer", *["Connection refused"] * 6):
        failures.record(Work("sweep", "Nothing is swept."), 1, "No.", CACHE)
        logs += await place.check(a=reason)

    assert place.surroundings.troubles == (
        "No Redis server answers. Standard queues are served from the store, and FIFO queues wait. "
        "Redis a: Connection refused.",
    )
    assert [event for event, _ in logs + await place.check()] == ["trouble", "trouble_over"]


async def test_without_redis_and_the_store_no_queue_is_said_to_be_served(place: Place) -> None:
    place.is_redis_lost, place.refusal = True, "No quorum."

    await place.check(a="no answer")

    assert place.surroundings.troubles[0] == "No Redis server answers. Redis a: no answer."


async def watch_cluster() -> tuple[Town, Readiness]:
    """Returns three nodes on the servers x and y, and the readiness of node a."""
    town = Town("x", "y")
    node, *_ = [await town.node(name) for name in "abc"]
    await town.beat()
    cache = cast(CacheServers, SimpleNamespace(reports=node.router.read_reports))
    return town, Readiness(Health, cache, node.engine.cluster.membership, store_title="Cassandra")


async def test_a_server_that_is_out_is_said_to_be_replaced_only_while_another_answers() -> None:
    town, readiness = await watch_cluster()
    town.cut("x")
    await town.pass_ms(10_000)
    await readiness.check()
    assert readiness.troubles[-1] == "Redis x: is out: its queues are served by the other servers"

    town.cut("y")
    await town.pass_ms(3_000)
    await readiness.check()

    assert readiness.troubles == (
        "No Redis server answers. Standard queues are served from Cassandra, and FIFO queues wait. "
        "Redis x: can't be reached. Redis y: can't be reached.",
    )
    assert readiness.explain_refusal() == ""


async def test_a_node_that_alone_is_cut_off_from_redis_does_not_claim_to_serve_from_the_store() -> None:
    town, readiness = await watch_cluster()
    town.cut("x", "a")
    town.cut("y", "a")
    await town.pass_ms(10_000)

    for _ in range(SHED_CHECKS):
        await readiness.check()

    assert readiness.explain_refusal() == f"{Refusal.SHEDDING} Redis x: can't be reached. Redis y: can't be reached."
