"""The console links a queue with its archive, raises no alarm for an archive, and checks who sets one."""

import asyncio
import json

import pytest

from cqs.admin.console import About
from cqs.admin.state.pending import PendingChanges
from cqs.cli.doctor.catalog_checks import check_queues
from cqs.model.identity import Role
from cqs.model.queue import QueueName
from cqs.node import statistics
from tests.console.desk import make_desk
from tests.console.forms import read_fields
from tests.console.notices import list_notices
from tests.support.archives import lose_archive
from tests.support.engine import ACCOUNT, make_bench
from tests.support.waiting import until

pytestmark = pytest.mark.slow
ORDERS, KEPT = f"/q/{ACCOUNT}/orders", f"/q/{ACCOUNT}/kept"
NO_SENDS = json.dumps(
    {"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*"}]}
)


async def test_an_archive_is_linked_and_quiet_and_its_loss_is_told(desk):
    bench = desk.bench
    kept = await bench.create("kept", retention_ms=10_000_000)
    orders = await bench.create("orders", {"cqs:archive": "kept"})
    other = await bench.create("other", retention_ms=10_000_000)
    await bench.send(orders, "one")
    await bench.send(other, "one")
    await bench.drain(orders)
    bench.clock.advance_ms(9_000_000)
    for queue in (kept, other):
        desk.console.recent_events.expired(queue, [1])
        bench.engine.metrics.depths.put(statistics.depth_of(bench.engine, queue, [await bench.counts(queue)]))

    overview = (await desk.get("/")).words
    for alarm in ("{}: its oldest message expires", "{} has lost messages"):
        assert alarm.format("other") in overview
        assert alarm.format("kept") not in overview
    assert "Archive kept" in (await desk.get(ORDERS)).words
    assert "Archive of orders" in (await desk.get(KEPT)).words

    await lose_archive(bench, kept)
    for path in ("/", ORDERS):
        assert "orders: its archive kept is gone" in (await desk.get(path)).words
    assert "its archive kept does not exist" in str(list(check_queues(list(bench.engine.registry))))


async def test_no_form_sets_an_archive_to_which_the_user_may_not_send():
    bench = await make_bench()
    desk = await make_desk(bench=bench, about=About(mode="enforced"), pending_changes=PendingChanges(bench.clock))
    await bench.create("kept", policy=NO_SENDS)
    await bench.create("orders", {"cqs:archive": "kept"})
    await desk.add_user("operator", Role.OPERATOR)
    await desk.log_in("operator")

    async def read(path, action):
        return {name: values[0] for name, values in read_fields(await desk.get(path), action).items()}

    async def save(tags):
        form = await read(f"{ORDERS}/settings", "/settings")
        return await desk.post(f"{ORDERS}/settings", form | {"tags": tags})

    await save("")
    (offer,) = list_notices(desk)
    form = await read("/queues/new", "/queues/create") | {"name": "new", "tags": "cqs:archive = kept"}
    for seen in (
        await desk.post(f"/undo/{offer.number}"),
        await save("cqs:archive = kept"),
        await desk.post("/queues/create", form),
    ):
        assert "sqs:sendmessage" in seen.words.lower()
    assert not any(queue.flow for queue in bench.engine.registry)
    assert not bench.engine.registry.has(QueueName(ACCOUNT, "new"))
    await desk.client.close()


@pytest.mark.parametrize("wait_ms", [0, 10_000])
async def test_archives_are_deleted_only_with_the_queues_that_use_them(wait_ms):
    bench = await make_bench()
    desk = await make_desk(
        bench=bench, pending_changes=PendingChanges(bench.clock, wait_ms, lambda _: asyncio.sleep(0))
    )
    await bench.create("a")
    await bench.create("b", {"cqs:archive": "a"})
    await bench.create("c", {"cqs:archive": "b"})
    bench.slow()

    async def delete(*names):
        seen = await desk.post("/queues/delete", {"chosen": list(names), "typed": f"delete {len(names)} queues"})
        return seen.words

    refused = await delete("a", "b")
    assert "a is the archive of b." in refused and "b is the archive of c." in refused
    await delete("a", "b", "c")
    await until(lambda: not len(bench.engine.registry))
    await desk.client.close()
