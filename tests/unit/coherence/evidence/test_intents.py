"""Every write that adds or ends a message has an open intent, which is closed only after the write's event."""

import ast
import re
from pathlib import Path

import pytest

import cqs
from cqs.errors import StoreUnavailable
from cqs.events import Write
from cqs.service import queues
from cqs.service.moves import tasks as move_tasks
from cqs.telemetry.event_listener import CompositeListener
from tests.protocol.extension_calls import STEP
from tests.protocol.extension_world import refused, told
from tests.protocol.world import make_world
from tests.support.intents import make_guarded_bench
from tests.support.listener import RecordingListener
from tests.unit.service.moves.dead_letters import carry_out, one_pair

WRITE = re.compile(r"store\)?\.(append|append_all|delete|delete_all|move|save|drop)\b")
WRITERS = {
    "write_path.append_to_store",
    "write_path.delete_all",
    "intents.delete",
    "transfer._move_once",
    "queue_update._save",
    "queue_update._drop",
    "originals.complete",  # It only copies a stored message to more replicas.
    *("entries.append", "upkeep._delete", "upkeep.discard"),  # No journal or audit has a topic's history.
}


def test_only_the_functions_that_are_tested_here_write_messages_to_the_store():
    package, found = Path(cqs.__file__).parent, set()
    for file in [*package.rglob("*.py"), *(package.parent / "admin").rglob("*.py")]:
        is_store = file.is_relative_to(package / "store") or file == package / "coherence/sealing.py"
        if is_store or not WRITE.search(text := file.read_text()):
            continue
        for function in ast.walk(ast.parse(text)):
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                uses = [ast.unparse(one) for one in ast.walk(function) if isinstance(one, ast.Attribute)]
                found |= {f"{file.stem}.{function.name}" for use in uses if WRITE.search(use)}

    assert found == WRITERS


@pytest.mark.parametrize("suffix", ["", ".fifo"])
async def test_every_kind_of_write_has_an_intent_until_its_event(suffix):
    bench, log = await make_guarded_bench()
    orders, dead = await one_pair(bench, "a", "b", suffix=suffix)
    await move_tasks.start(bench.engine, dead.arn, "", 0)
    await carry_out(bench)
    assert await bench.drain(orders) == ["a", "b"]
    world = await make_world(bench=bench)
    await bench.send(dead, "popped", "expired")
    await told(world, "PopMessages", QueueUrl=dead.name)
    bench.clock.advance_ms(dead.settings.retention_ms + 1)
    await bench.receive(dead)
    await bench.engine.background.drain()
    await queues.purge(bench.engine, orders)
    await queues.delete(bench.engine, dead)

    assert {one.write for one in log.written} == set(Write)
    assert log.faults == log.open == log.records == log.missing == []


async def test_a_commit_to_several_queues_opens_its_intents_together():
    bench, log = await make_guarded_bench()
    parts = []
    for name in ("a", "b"):
        await bench.send(queue := await bench.create(name), "one")
        parts.append((queue, [one.address for one in await bench.stored(queue)]))
    log.end = lambda _: None

    await bench.engine.coherence.write_path.delete_all(parts)

    assert [[(one.queue, one.addresses) for one in some] for some in log.open] == [parts]


@pytest.mark.parametrize(("call", "after"), [("append", 0), ("replace_checkpoint", 1)])
async def test_an_import_that_is_undone_has_intents(call, after):
    bench, log = await make_guarded_bench()
    world = await make_world(bench=bench)
    bench.store.fail(call, StoreUnavailable("away"), after=after)
    await refused(world, "ContinueImport", **STEP)
    await told(world, "ContinueImport", **STEP)
    await bench.engine.coherence.intents.settler.step()

    assert {one.write for one in log.written} == {Write.ADD, Write.DELETE}
    assert log.faults == log.open == []


async def test_a_refused_write_leaves_no_intent():
    bench, log = await make_guarded_bench()
    bench.store.fail("append", StoreUnavailable("away"))
    with pytest.raises(StoreUnavailable):
        await bench.send(await bench.create("orders"), "one")

    assert log.open == log.records == []


async def test_the_guard_finds_a_write_without_an_intent_and_an_intent_without_an_event():
    bench, log = await make_guarded_bench()
    queue = await bench.create("orders")
    bench.listener.sent = lambda *_: None
    await bench.send(queue, "one")
    await bench.store.delete(queue, [1])

    assert log.faults == [log.written[0], ("_delete", "orders")]


async def test_listeners_without_intents_still_hear_of_unknown_outcomes():
    bench, _ = await make_guarded_bench()
    queue, journal, other = await bench.create("orders"), RecordingListener(), RecordingListener()
    both = CompositeListener(journal, other, intent_log=journal)

    both.doubtful(queue, [1]), both.queue_doubtful(queue)

    assert (journal.names(), other.names()) == ([], ["doubtful", "queue_doubtful"])
