"""An export can be imported although it has `cqs:` tags that a server refuses to set."""

from cqs.model.topic import TopicName
from cqs.service.engine import Tuning
from cqs.service.topics import topics
from tests.protocol.measured import measured
from tests.support.engine import ACCOUNT, make_bench
from tests.support.shell import Shell
from tests.support.shell import shell as shell


async def copy(lenient, target):
    """Exports what the lenient server has stored, imports it, and returns the import's warnings."""
    async with measured(store=lenient.store, clock=lenient.clock, seed=2) as source:
        done = await target.run("import", "-", given=await Shell(source).text("export"))
    assert done.exit_code == 0, done.output
    return done.stderr


async def test_those_of_a_topic_are_set_aside(shell):
    lenient = await make_bench(tuning=Tuning(is_strict=True))
    await topics.create(lenient.engine, TopicName(ACCOUNT, "news"), {}, {"cqs:archive": "kept"})

    assert "'cqs:archive' has no effect on news" in await copy(lenient, shell)
    assert [one.tags for one in await topics.list_all(shell.node.bench.engine)] == [{"cqs-unused:archive": "kept"}]


async def test_those_of_a_queue_are_set_aside(shell):
    lenient = await make_bench(tuning=Tuning(is_strict=True))
    queue = await lenient.create("jobs", {"cqs:tenant-rate": "5", "cqs:rate": "7"})

    assert "'cqs:tenant-rate' has no effect on jobs" in await copy(lenient, shell)
    assert shell.node.bench.engine.registry.find(queue.key).tags == {"cqs-unused:tenant-rate": "5", "cqs:rate": "7"}
