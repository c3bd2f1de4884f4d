"""The jobs of a pool in the console: why they died, retries, and sends and edits with a key."""

import csv
import hashlib
import io
import json
import re
from html import unescape

import pytest

from tests.console.dead_letter_helpers import DEAD, bodies, move_ended, post_redrive
from tests.console.forms import read_form
from tests.console.hostile import let_through
from tests.console.pages import JOBS
from tests.protocol.extension_calls import Jobs
from tests.protocol.world import make_world
from tests.support.moves import step

pytestmark = pytest.mark.slow
KEY = {"attribute_name": "cqs.key", "attribute_type": "String", "attribute_value": "k"}


@pytest.fixture
async def jobs(desk):
    made = Jobs(await make_world(bench=desk.bench))
    policy = json.dumps({"deadLetterTargetArn": (await desk.bench.create("dead")).arn, "maxReceiveCount": 1000})
    await made.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"}, Attributes={"RedrivePolicy": policy})
    await desk.get("/queues")
    return made


async def fail(jobs, task, reason, traceback="", **members):
    sent = await jobs.send(json.dumps({"task": task, **members}))
    await jobs.change((await jobs.receive())[0], "dead-letter", Reason=reason, Attempt=3, Traceback=traceback)
    return sent


async def test_failure_is_shown_as_text(desk, jobs):
    markup = "<script>alert(1)</script>"
    sent = await fail(jobs, f"=task{markup}", f"@reason{markup}", f"-first\n=last{markup}\x9b")

    listed, page = await desk.get(f"{DEAD}/dead-letters"), await desk.get(f"{DEAD}/messages/{sent}")

    assert f"@reason{markup}" in unescape(listed.text)
    assert f"=task{markup}, attempt 3" in unescape(listed.text)
    assert f"-first\n=last{markup}" in unescape(page.text)
    assert let_through(listed.text) == let_through(page.text) == []
    assert "cqs.traceback" not in (await desk.get(f"{DEAD}/messages/{sent}/edit")).text
    for name in ("dead-letters", "messages"):
        text = (await desk.get(f"{DEAD}/{name}.csv")).text
        (row,) = csv.DictReader(io.StringIO(text))
        assert (row["task"], row["reason"], row["attempt"]) == (f"'=task{markup}", f"'@reason{markup}", "3")
        assert row["traceback"].startswith("'-first\n'=last")
        assert "\x9b" not in text


async def test_group_is_retried_without_other_tasks_or_errors(desk, jobs):
    for number in (7, 123_456):
        await fail(jobs, "mail", f"KeyError: {number}\r\n{'long ' * 30}", **{"cqs.expires": 1})
    await fail(jobs, "index", f"KeyError: 7\r\n{'long ' * 30}")
    await fail(jobs, "mail", "Timeout")
    page = await desk.get(f"{DEAD}/dead-letters")
    asked = await desk.get(unescape(re.findall(r'href="/ADMIN([^"]*)">Retry group', page.text)[0]))

    started = await desk.post(f"{DEAD}/redrive", read_form(asked, 'id="redrive"'))

    await move_ended(desk)
    assert page.words.count("Retry group") == 3
    assert await bodies(desk, "jobs") == ['{"task":"mail"}'] * 2
    received = (await jobs.receive())[0]
    assert received["MD5OfBody"] == hashlib.md5(b'{"task":"mail"}').hexdigest()
    assert "2 jobs had expired" in (await desk.get(started.path.removeprefix("/ADMIN"))).words


async def test_jobs_that_fail_again_are_retried_once(desk, jobs):
    for _ in range(6):
        await fail(jobs, "mail", "Timeout")
    await post_redrive(desk, "matching", shape="task mail", rate="1")
    (task,) = desk.bench.engine.moves.active()

    for _ in range(6):
        await step(desk.bench.engine, task.handle)
        await jobs.change((await jobs.receive())[0], "dead-letter", Reason="Timeout")

    assert (await move_ended(desk)).moved == 6


async def test_edit_is_stored_and_a_duplicate_is_reported(desk, jobs):
    sent = await jobs.send("old", key="k")

    await desk.post(f"{JOBS}/messages/{sent}/edit", body="edited", is_original_deleted="on", **KEY)
    one = await desk.post(f"{JOBS}/send", body="typed with care", **KEY)
    many = await desk.post(f"{JOBS}/send", lines='{"body": "x", "attributes": {"cqs.key": "k"}}', format="json")

    assert await bodies(desk, "jobs") == ["edited"]
    assert "has the same key" in one.words
    assert "typed with care" in one.text
    assert "0 messages sent. 1 was not stored" in many.words


async def test_misspelt_tag_is_pointed_out(desk, jobs):
    await jobs.call("TagQueue", Tags={"cqs.tenant-rate": "1"})

    assert "did you mean cqs:tenant-rate?" in (await desk.get(JOBS)).words


async def test_tag_that_has_ceased_to_fit_is_pointed_out(desk, jobs):
    await jobs.call("TagQueue", Tags={"cqs:tenant-rate": "1"})
    await jobs.call("UntagQueue", TagKeys=["cqs:pool"])

    assert "has no effect on a queue that is no pool" in (await desk.get(JOBS)).words


async def test_job_is_found_by_its_id_after_a_retry_and_an_edit(desk, jobs):
    job_id = await fail(jobs, "mail", "Timeout")
    await post_redrive(desk, "matching", shape="task mail")
    await move_ended(desk)

    await desk.post(f"{JOBS}/messages/{job_id}/edit", body='{"task":"edited"}', is_original_deleted="on")

    assert f"Task edited Job {job_id}" in (await desk.get(f"{JOBS}/messages/{job_id}")).words
    assert "edited" in (await desk.get(f"{JOBS}/messages?id={job_id}")).words
