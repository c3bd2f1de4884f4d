"""`cqs doctor` names stored queues whose settings have no effect."""

from cqs.cli.doctor.examine import examine
from cqs.config import load
from cqs.model.queue import Redrive
from cqs.service import queues, tags
from cqs.store.sqlite.store import SqliteStore
from cqs.util.clock import SystemClock
from tests.support.engine import make_bench


async def test_missing_dead_letter_queue_and_misspelt_tag_are_named(tmp_path):
    bench = await make_bench(store=SqliteStore(tmp_path, SystemClock()))
    dead = await bench.create("dead")
    jobs = await bench.create("jobs", redrive=Redrive(dead.arn, 1))
    await bench.create("sound", redrive=Redrive(jobs.arn, 1))
    await tags.tag(bench.engine, jobs, {"cqs.pool": "true"})
    await queues.delete(bench.engine, dead)
    await bench.store.close()

    found = await examine(load({"port": 0, "data_dir": str(tmp_path)}, {}, None), SystemClock())

    missing, misspelt = (one.text for one in found if one.part.startswith("queue "))
    assert f"{dead.arn} does not exist" in missing
    assert "did you mean cqs:pool?" in misspelt
