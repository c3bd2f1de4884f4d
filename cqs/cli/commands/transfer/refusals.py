"""Tells `cqs migrate` which queues, topics and subscriptions CQS would refuse to create. It runs the server's
validation code locally, and calls no server."""

from collections.abc import Collection

from msgspec.structs import replace

from cqs.api.attributes import parse_changes
from cqs.cli.transfer.export_format import QueueLine, SubscriptionEntry, TopicLine
from cqs.errors import CqsError
from cqs.model.history import REPLAY_POLICY, REPLAY_STATUS
from cqs.model.options.table import ATTRIBUTES, FIFO_SWITCHES
from cqs.model.queue import Settings
from cqs.model.topic import SQS, Subscription, Topic, infer_attributes
from cqs.service import encryption, queue_rules, tags
from cqs.service.history.rules import restore_replay
from cqs.service.topics import rules as topic_rules


class ServerRules:
    """Checks exported definitions with the server's own validation code. Implements
    `cqs.cli.transfer.forecast.Rules`."""

    def check_queue(self, line: QueueLine, dead_letter_queue: str) -> None:
        unknown = self.list_unknown_attributes(line)
        changes = parse_changes({name: text for name, text in line.attributes.items() if name not in unknown})
        is_fifo = changes.get("is_fifo") is True
        queue_rules.check_name(line.name, is_fifo=is_fifo)
        queue_rules.check_type(changes, is_fifo=is_fifo)
        queue_rules.check_throughput(replace(Settings(), **encryption.with_encryption(changes)))
        tags.check_tags(line.name, line.tags)
        tags.check_own_tags(line.tags)
        if dead_letter_queue and dead_letter_queue.endswith(queue_rules.FIFO_SUFFIX) != is_fifo:
            raise CqsError(f"it and its dead-letter queue {dead_letter_queue} must both be FIFO, or neither")

    def list_unknown_attributes(self, line: QueueLine) -> Collection[str]:
        """Returns the attributes that only a server with `lenient_attributes` passes over."""
        switches = () if line.name.endswith(queue_rules.FIFO_SUFFIX) else FIFO_SWITCHES
        given = line.attributes.items()
        return [
            name for name, text in given if name not in ATTRIBUTES or (name in switches and text.lower() == "false")
        ]

    def check_topic(self, line: TopicLine) -> None:
        attributes = {**infer_attributes(line.name), **line.settable}
        topic_rules.check_name(line.name, is_fifo=attributes.get("FifoTopic", "").lower() == "true")
        topic_rules.check_tags(line.tags)
        topic_rules.change_topic(_build_topic(line), attributes)

    def check_subscription(self, line: TopicLine, entry: SubscriptionEntry) -> None:
        topic = _build_topic(line)
        if entry.is_queue:
            topic_rules.check_endpoint(topic, entry.endpoint)
        elif topic.is_fifo:
            raise CqsError("a FIFO topic delivers only to queues")
        blank = Subscription(id="", owner="", principal="", endpoint=entry.endpoint, protocol=entry.protocol or SQS)
        attributes = dict(entry.attributes)
        restore_replay(topic, blank, attributes.pop(REPLAY_POLICY, "{}"), attributes.pop(REPLAY_STATUS, ""))
        topic_rules.change_subscription(topic, blank, attributes)


def _build_topic(line: TopicLine) -> Topic:
    return Topic(
        account="", name=line.name, region="", uid=0, created_ms=0, attributes=dict(infer_attributes(line.name))
    )
