"""What needs no server."""

import subprocess
import sys
from datetime import UTC, datetime

import pytest

from cqs.consumer import App, Snooze
from cqs.consumer.pools import locate
from cqs.errors import ConfigError


def add(a: int, b: int = 1) -> int:
    return a + b


def test_a_task_can_be_called_like_its_function():
    assert App().task(add)(2, b=3) == 5


@pytest.mark.parametrize(
    "option",
    [
        {"retries": -1},
        {"inline_retries": -1},
        {"backoff": -1},
        {"max_backoff": 1e6},
        {"timeout": 0},
        {"concurrency": 0},
        {"retries": "5"},
        {"backoff": None},
        {"cron": 5},
        {"timezone": 5, "cron": "* * * * *"},
    ],
)
def test_a_wrong_policy_is_refused(option):
    with pytest.raises(ValueError, match=f"task add: {next(iter(option))} is .*; expected"):
        App().task(**option)(add)


def test_functions_that_cannot_be_tasks():
    app = App()
    app.task(add)

    with pytest.raises(ValueError, match="two tasks called add"):
        app.task(add)
    with pytest.raises(TypeError, match="a generator"):
        app.task(lambda: (yield))


def test_a_worker_does_not_start_with_annotations_that_cannot_be_decoded():
    app = App()

    @app.task
    def paint(colour: str | bytes): ...

    with pytest.raises(TypeError, match="task paint: its annotations"):
        app.build_consumer()


@pytest.mark.parametrize("args", [(), ("1",), (1, 2, 3), (object(),)])
async def test_arguments_that_do_not_fit_are_refused_before_anything_is_sent(args):
    with pytest.raises(TypeError, match="the arguments do not fit add"):
        await App(endpoint="no server").task(add).enqueue(*args)


@pytest.mark.parametrize(
    "options",
    [{"delay": -1}, {"delay": float("nan")}, {"at": datetime(2030, 1, 1)}, {"delay": 1, "at": datetime.now(UTC)}],
)
def test_wrong_times(options):
    with pytest.raises(ValueError, match=r"delay|time zone"):
        App().task(add).with_options(**options)


@pytest.mark.parametrize(("name", "value"), [("at", 5), ("at", 0), ("delay", "5"), ("pool", 7)])
def test_an_option_of_a_wrong_type_is_named(name, value):
    with pytest.raises(ValueError, match=f"{name} is {value!r}; expected"):
        App().task(add).with_options(**{name: value})


def test_snoozing_has_a_limit():
    with pytest.raises(ValueError, match="0 to 43200 seconds"):
        Snooze(43_201)


def test_back_off_doubles_up_to_its_maximum_with_jitter():
    handler = App().task(backoff=2, max_backoff=60)(add)._handler

    for attempt, most_s in [(1, 2), (2, 4), (5, 32), (6, 60), (5_000, 60)]:
        chosen = {handler.choose_backoff_s(attempt) for _ in range(20)}
        assert len(chosen) > 1 and most_s / 2 <= min(chosen) <= max(chosen) <= most_s


def test_pools_are_named_by_name_or_url():
    assert locate("jobs", "http://a") == ("http://a", None, "jobs")
    assert locate("https://b:1/sqs/000000000007/jobs", "http://a") == ("https://b:1/sqs", "000000000007", "jobs")
    assert locate("http://b/jobs", None) == ("http://b", None, "jobs")
    for wrong in ("", "jobs.fifo", "my jobs", "http://b", "http://b/", 7):
        with pytest.raises(ConfigError, match="name or URL of a standard queue"):
            App(pool=wrong)


def test_importing_loads_no_server():
    code = "import sys, cqs.consumer; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()

    assert "cqs.consumer.app" in loaded
    assert not {"cqs.service", "cqs.store", "cqs.cache", "cqs.config", "opentelemetry"} & set(loaded)
