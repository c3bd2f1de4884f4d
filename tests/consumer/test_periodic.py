from datetime import UTC, datetime, timedelta

import pytest

from cqs.consumer import App, Job, Snooze, get_current_job
from cqs.consumer.periodic import INTERVAL_S, prepare_ticks
from cqs.consumer.schedule import Schedule, is_obsolete
from tests.consumer.helpers import count_messages


def at(text):
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"cron": "61 * * * *"}, "bad minute"),
        ({"cron": "daily"}, "cron is 'daily'"),
        ({"cron": "0 0 30 2 *"}, "cron is"),
        ({"cron": "* * * * *", "timezone": "Mars/Olympus"}, "timezone is"),
    ],
)
def test_a_bad_schedule_is_named_with_its_task(options, named):
    with pytest.raises(ValueError, match=f"task report: .*{named}"):
        App().task(name="report", **options)(lambda: None)


def test_a_periodic_task_needs_no_arguments():
    with pytest.raises(TypeError, match="`day` needs a default"):
        App().task(cron="* * * * *")(lambda day: None)


@pytest.mark.parametrize(
    ("cron", "start", "expected"),
    [
        ("30 2 * * *", "2027-03-28 00:00", ["01:00"]),
        ("30 2 * * *", "2027-10-31 00:00", ["00:30"]),
        ("30 * * * *", "2027-10-31 00:00", ["00:30", "01:30", "02:30"]),
    ],
    ids=["a skipped time runs at the change", "a repeated time runs once", "an hourly task stays hourly"],
)
def test_workers_that_ask_at_any_moment_agree_across_daylight_saving(cron, start, expected):
    schedule, start = Schedule("report", cron, "Europe/Paris"), at(start)
    ticks = {next(schedule.list_ticks(start + timedelta(minutes=minutes))) for minutes in range(180)}

    assert [f"{tick:%H:%M}" for tick in sorted(ticks) if tick < start + timedelta(hours=3)] == expected
    assert all(tick in schedule for tick in ticks)


def test_the_rounds_of_a_worker_leave_out_no_tick():
    app = App()
    app.task(name="beat", cron="* * * * * *")(lambda: None)
    rounds = [at("2027-01-01") + timedelta(seconds=2 * INTERVAL_S * number) for number in range(5)]
    ticks = sorted({job.tick_ms for now in rounds for job in prepare_ticks(app.handlers["beat"], now)})

    assert len(ticks) > 80 and ticks == list(range(ticks[0], ticks[-1] + 1, 1_000))


async def test_a_tick_is_one_job_for_all_workers_also_after_it_has_finished(cqs_server, client):
    tick, ran = (datetime.now(UTC) + timedelta(hours=1)).replace(second=0, microsecond=0), []
    apps = [App() for _ in range(3)]
    for app in apps:
        app.task(cron=f"{tick.minute} {tick.hour} * * *")(lambda: ran.append(get_current_job().scheduled_at))
        app.hooks.services[0].run_once()
    assert count_messages(client) == (0, 0, 1)

    cqs_server.advance(3_600)  # the workers' clocks are now an hour behind
    for app in apps:
        await app.run_until_idle()
        app.hooks.services[0].run_once()

    assert ran == [tick]
    assert count_messages(client) == (0, 0, 0)


def test_the_tick_of_another_schedule_waits_for_a_deployment_and_then_is_dropped():
    schedule = Schedule("report", "0 4 * * *", UTC)

    with pytest.raises(Snooze):
        is_obsolete(Job("1", "", 1, scheduled_at=datetime.now(UTC).replace(second=1)), schedule)
    assert is_obsolete(Job("1", "", 1, scheduled_at=at("2020-01-01 05:00")), schedule)
    assert not is_obsolete(Job("1", "", 1, scheduled_at=at("2020-01-01 04:00")), schedule)
