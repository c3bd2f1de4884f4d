"""A webhook's user, path and query reach no log line, error or journal."""

import pytest
from structlog.testing import capture_logs

from cqs.errors import InvalidParameterValue
from cqs.model.identity import Caller
from cqs.service.topics import subscriptions, topics
from cqs.service.webhooks import confirmation
from tests.support.engine import ACCOUNT
from tests.support.moves import redrive
from tests.unit.service.topics.publishing import create_topic, recover
from tests.unit.service.webhooks.posting import Calls, find_backlog, settle
from tests.unit.telemetry.journal.publishing import Publishing

URL = "https://sesame:sesame@a.test/sesame?key=sesame"


async def test_what_is_told_of_an_undeliverable_copy_has_only_the_host(tmp_path):
    site = await Publishing(tmp_path).start()
    bench, engine, topic = site.bench, site.engine, await create_topic(site.bench)
    webhook = subscriptions.draft(engine, topic, Caller(account=ACCOUNT), URL, {}, "https")
    await subscriptions.subscribe(engine, topic, webhook)
    topic = await topics.find(engine, topic.key)
    with pytest.raises(InvalidParameterValue) as unconfirmed:
        await redrive(recover(bench, topic, webhook))
    await confirmation.confirm(engine, topic, webhook.token, is_authenticated=False)

    with capture_logs() as logs:
        await site.publish(topic.name)
        async with Calls(bench, 404).sending(find_backlog(bench, topic, webhook)):
            await settle()

    label = f"https://a.test ({webhook.id})"
    named = {line["event"]: line["queue"] for line in logs if line["event"].startswith("notification_")}
    assert named == {"notification_refused": label}
    assert {line.endpoint for line in site.read("published")} == {label}
    assert str(unconfirmed.value).endswith(f"{label} is not confirmed.")
    assert "sesame" not in f"{logs} {unconfirmed.value}"
