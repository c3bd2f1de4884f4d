"""Predicts which queues, topics and subscriptions the target of `cqs migrate` would refuse, without changing it. A
migration and its dry run both begin with this forecast, so they leave out the same definitions."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from msgspec.structs import replace

from cqs.cli.transfer import Notify
from cqs.cli.transfer.export_format import QueueLine, SubscriptionEntry, TopicLine
from cqs.cli.transfer.import_queues import Target, find_dead_letter_arn, warn_of_differences
from cqs.cli.transfer.import_topics import drop_unknown_members
from cqs.cli.transfer.topic_calls import is_without_topics, list_topics, read_tags
from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.model.history import BEGINNING
from cqs.model.options.tag_names import UNFINISHED
from cqs.model.topic import EMAIL_PROTOCOLS, WEBHOOK_PROTOCOLS, redact_url
from cqs.util.plural import counted


class Rules(Protocol):
    """Checks a new queue, topic or subscription as a server would. The checks raise CqsError."""

    def check_queue(self, line: QueueLine, dead_letter_queue: str) -> None: ...
    def list_unknown_attributes(self, line: QueueLine) -> Collection[str]: ...
    def check_topic(self, line: TopicLine) -> None: ...
    def check_subscription(self, line: TopicLine, entry: SubscriptionEntry) -> None: ...


@dataclass(frozen=True, slots=True)
class Forecast:
    """Predicts which queues, topics and subscriptions the target of a migration would refuse. `predict` gets the
    warnings that only a dry run prints; a real run gives them later, as it imports. Methods raise CallFailed."""

    client: Client
    rules: Rules
    warn: Notify
    predict: Notify

    def find_refused_queues(self, lines: Sequence[QueueLine]) -> dict[str, str]:
        """Returns the reason for each queue that would be refused, by its name. One that exists is not changed, and so
        not refused."""
        existing = {line.name: found for line in lines if (found := self._find_finished(line))}
        arns, reasons, dead_of = {line.arn for line in lines}, {}, {}
        for line in lines:
            if line.name in existing:
                warn_of_differences(self.client, existing[line.name], existing, self.predict)
                continue
            arn = find_dead_letter_arn(line.attributes.get("RedrivePolicy", ""))
            dead_of[line.name] = dead = arn.rpartition(":")[2]
            is_own = arn.split(":")[4:5] == line.arn.split(":")[4:5]
            if arn and arn not in arns and not self.client.find_queue(dead if is_own else arn):
                self.predict(f"{line.name} gets no RedrivePolicy: there is no queue {dead}")
                dead = ""
            if unknown := self.rules.list_unknown_attributes(line):
                self.predict(f"queue {line.name} is refused for {', '.join(unknown)}, unless lenient_attributes is set")
            try:
                self.rules.check_queue(line, dead)
            except CqsError as error:
                reasons[line.name] = str(error)
        return add_dependents(reasons, dead_of)

    def sort_topics(self, lines: Sequence[TopicLine]) -> tuple[list[TopicLine], dict[str, str]]:
        """Returns the topics that would be accepted, without their refused subscriptions, and by name the reasons for
        refusing the others."""
        try:
            existing = list_topics(self.client) if lines else {}
        except CallFailed as error:
            if not is_without_topics(error):
                raise
            self.warn(f"{counted(len(lines), 'topic is', 'topics are')} not imported: {error}")
            return [], {}
        taken, reasons = [], {}
        for written in lines:
            line = drop_unknown_members(written, self.warn)
            is_new = line.name not in existing or UNFINISHED in read_tags(self.client, existing[line.name])
            try:
                if BEGINNING in line.attributes:
                    self.predict(f"topic {line.name}: the messages of its history are not copied")
                if is_new:
                    self.rules.check_topic(line)
                else:
                    self.predict(f"topic {line.name} exists and keeps its settings")
            except CqsError as error:
                reasons[line.name] = str(error)
            else:
                taken.append(replace(line, subscriptions=[one for one in line.subscriptions if self._takes(line, one)]))
        return taken, reasons

    def _takes(self, topic: TopicLine, entry: SubscriptionEntry) -> bool:
        shown = redact_url(entry.endpoint)
        try:
            self.rules.check_subscription(topic, entry)
        except CqsError as error:
            self.warn(f"topic {topic.name}: the subscription of {shown} is left out: {error}")
            return False
        if entry.protocol in WEBHOOK_PROTOCOLS:
            self.predict(f"topic {topic.name}: {shown} must be among the webhook_hosts, and confirm again")
        elif entry.protocol in EMAIL_PROTOCOLS:
            self.warn(f"topic {topic.name}: {shown} gets nothing here, since CQS sends no e-mail")
        return True

    def _find_finished(self, line: QueueLine) -> Target | None:
        url = self.client.find_queue(line.name)
        if url is None or UNFINISHED in self.client.list_queue_tags(url):
            return None
        return Target(0, line, url, self.client.get_queue_attributes(url), is_new=False, is_marked=False)


def add_dependents(reasons: Mapping[str, str], dead_of: Mapping[str, str]) -> dict[str, str]:
    """Returns the refusals, extended by the queues whose dead-letter queue is refused. They would be created without
    their RedrivePolicy, which no repeat adds."""
    found = dict(reasons)
    while more := [name for name, dead in dead_of.items() if dead in found and name not in found]:
        found |= {name: f"its dead-letter queue {dead_of[name]} is left out" for name in more}
    return found
