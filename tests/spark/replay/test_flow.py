"""A replay keeps the flow controls of recorded queues and of a workload file; without Spark."""

import pytest

from cqs.client import Client
from cqs.events import Definition
from cqs.model.flow import Backoff
from spark_jobs.common.errors import BadWorkload
from spark_jobs.replay.driver import prepare
from spark_jobs.replay.endpoint import remove_queues
from spark_jobs.replay.generated import generate_calls, plan_workload
from spark_jobs.replay.plan import Plan, QueuePlan, Replay
from spark_jobs.replay.protocol import Access
from spark_jobs.workload import named
from tests.sdk.server_process import ServerProcess
from tests.spark.replay.playing import play
from tests.support.flow import TAGS


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = ServerProcess(tmp_path_factory.mktemp("server"))
    server.start()
    yield server
    server.stop()


def read_workload(tmp_path, text):
    (path := tmp_path / "load.toml").write_text(f'name = "w"\n{text}')
    return named(str(path))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speed", "scaled", "idle_s"),
    [
        (1, {"cqs:rate": "0.5", "cqs:backoff": "10s-900s"}, 4),
        (20, {"cqs:rate": "10", "cqs:backoff": "1s-45s"}, 2),
        (0, {}, 2),
    ],
)
def test_recorded_controls_are_scaled_and_the_archive_is_the_runs_own(server, speed, scaled, idle_s):
    recorded = {"1/a": TAGS, "1/b.fifo": TAGS | {"cqs:archive": "kept.fifo"}}
    plan, run = Plan({name: QueuePlan(Definition(name, tags=tags)) for name, tags in recorded.items()}), f"r{speed}"

    prepare(Replay(run, plan, [server.url], Access(), speed))

    assert (plan.notes, plan.idle_s) == ([], idle_s)
    with Client(server.url, environ={}) as client:
        for queue in plan.queues.values():
            archive = f"{run}-a{queue.number}{'.fifo' * queue.is_fifo}"
            kept = {"cqs:concurrency": "4", "cqs:max-messages": "1000", "cqs:archive": archive}
            assert client.call("ListQueueTags", QueueUrl=queue.url)["Tags"] == kept | scaled
            assert client.find_queue(archive) and bool(queue.backoff) == bool(speed)
        assert (remove_queues([server.url], run), client.list_queues(f"{run}-")) == ([], [])


@pytest.mark.slow
def test_a_workloads_senders_wait_for_room(server, tmp_path):
    load = read_workload(tmp_path, 'messages = 5\nprocess_ms = 30\nidle_s = 0.2\ntags = { "cqs:max-messages" = 1 }')
    plan = plan_workload(load, "w")

    seen = play(prepare(Replay("w", plan, [server.url], Access())), *generate_calls(load, plan, "", 1, 0, 1))

    assert [one.index for one in seen if (one.event, one.outcome) == ("delete", "ok")] == list(range(5))
    assert any(one.action == "SendMessage" and one.outcome != "ok" for one in seen)


def test_the_wait_for_a_message_covers_its_back_off():
    backoff = Backoff(10_000, 900_000)
    queue = QueuePlan(Definition("q"), backoff=backoff)

    for attempt in range(1, 40):
        longest_ms = max(backoff.compute_delay_ms(attempt, number) for number in range(1_024))
        assert longest_ms <= 1_000 * queue.bound_backoff_s(attempt) <= 1_000 * queue.bound_backoff_s() == 900_000


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('tags = { "cqs:rate" = 0.0 }', "cqs:rate is a number"),
        ('tags = { team = "shop" }', "there is no team"),
        ("tags = 1", "should be of type dict"),
    ],
)
def test_a_workloads_invalid_tags_are_refused(tmp_path, text, reason):
    with pytest.raises(BadWorkload, match=reason):
        read_workload(tmp_path, text)
