"""Carries the histories of topics and the replays of subscriptions through an import.

A subscription is created together with its ReplayStatus, so a replay that had ended does not run again. One that had
not ended waits, paused and shown as failed, until the entries are stored. Then it starts again.
"""

from collections.abc import Mapping
from datetime import datetime

from cqs.cli.transfer import Notify
from cqs.cli.transfer.export_format import BadLine
from cqs.cli.transfer.import_queues import Target, blaming
from cqs.cli.transfer.import_topics import TopicTarget, find_subscription
from cqs.client import CallFailed, Client
from cqs.model.history import BEGINNING, REPLAY_POLICY, REPLAY_STATUS
from cqs.model.topic import mask_password, redact_url


def begin_histories(client: Client, topics: Mapping[str, TopicTarget], warn: Notify) -> None:
    """Gives each topic whose entries follow its first beginning, and warns of the other histories. Raises BadLine."""
    for topic in (one for one in topics.values() if BEGINNING in one.line.attributes):
        if not topic.line.has_entries:
            warn(f"topic {topic.line.name}: the messages of its history are not copied")
            continue
        try:
            since_ms = round(datetime.fromisoformat(topic.line.attributes[BEGINNING]).timestamp() * 1_000)
        except ValueError as error:
            raise BadLine(topic.number, f"{BEGINNING} is no time") from error
        with blaming(topic.number):
            client.call("ContinueImport", TopicArn=topic.arn, ImportId="beginning", BeginningArchiveTime=since_ms)


def restart_replays(
    client: Client, topics: Mapping[str, TopicTarget], queues: Mapping[str, Target], warn: Notify
) -> None:
    """Starts the replays that had not ended at the source and wait here, with a warning for each. Raises BadLine."""
    for topic in topics.values():
        for one in topic.line.subscriptions:
            policy = one.attributes.get(REPLAY_POLICY)
            if not policy or one.attributes.get(REPLAY_STATUS) in ("Completed", "Failed"):
                continue
            told = f"topic {topic.line.name}: {redact_url(one.endpoint)} was still catching up"
            with blaming(topic.number):
                if not (arn := find_subscription(client, topic, mask_password(one.endpoint), queues)):
                    continue
                found = client.call_sns("GetSubscriptionAttributes", SubscriptionArn=arn)["Attributes"]
                if (found.get(REPLAY_POLICY), found.get(REPLAY_STATUS)) != (policy, "Failed"):
                    continue
                change = {"AttributeName": REPLAY_POLICY, "AttributeValue": policy}
                try:
                    client.call_sns("SetSubscriptionAttributes", SubscriptionArn=arn, **change)
                except CallFailed as error:
                    if error.code != "InvalidParameter":
                        raise
                    warn(f"{told}, and lacks the rest: {error}")
                    continue
            if topic.line.has_entries:
                warn(f"{told}, so its replay starts again, and it may get messages twice")
            else:
                warn(f"{told}, and lacks the rest, which only the source's history has")
