"""What a worker runs besides jobs: hooks and services."""

import pytest

from cqs.errors import ConfigError
from tests.consumer.helpers import consuming, count_messages
from tests.support.waiting import until

pytestmark = pytest.mark.slow


class Steps:
    """A service whose start and calls return or raise the given results."""

    def __init__(self, events, *results):
        self.events, self.results = events, list(results)

    def step(self, event):
        self.events.append(event)
        if isinstance(result := self.results.pop(0), Exception):
            raise result
        return result

    def start(self, registry):
        self.step("start")

    def run_once(self):
        return self.step("run")

    def stop(self):
        self.events.append("stop")


async def test_hooks_and_services_surround_the_jobs(app):
    events = []
    app.on_start(lambda: events.append("on_start"))
    app.on_stop(lambda: events.append("on_stop"))
    app.add_service(Steps(events, None, 0, 600))
    await app.task(name="job")(lambda: events.append("job")).enqueue()

    await app.run_until_idle()

    assert events == ["on_start", "start", "run", "run", "job", "stop", "on_stop"]


async def test_a_service_that_fails_goes_on(app):
    events = []
    app.add_service(Steps(events, None, OSError(), 600))
    async with consuming(app):
        await until(lambda: events == ["start", "run", "run"])


async def test_a_service_that_cannot_start_ends_the_worker_before_any_job(app, client):
    app.add_service(Steps([], ConfigError("no table")))
    await app.task(name="job")(lambda: None).enqueue()

    with pytest.raises(ConfigError, match="no table"):
        await app.build_consumer().run()
    assert count_messages(client) == (1, 0, 0)
