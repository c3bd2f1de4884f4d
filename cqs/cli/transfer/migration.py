"""Moves queues and their messages from any SQS server to CQS.

    ReceiveMessage at the source ─► ImportMessages at the target ─► DeleteMessageBatch at the source

A message is deleted only once the target has stored it. So a failure at any point loses nothing: the batch becomes
visible again at the source, and is at worst stored twice. A FIFO queue has one batch under way, and its source holds
back the rest of a group until that batch is deleted, which keeps the order across a kill too.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from threading import Event, Lock
from time import monotonic
from typing import NamedTuple
from uuid import uuid4

import msgspec

from cqs.cli.transfer import Notify
from cqs.cli.transfer.copying import BATCH_BYTES, to_import_entry
from cqs.cli.transfer.export_format import BadLine, QueueLine, TopicLine
from cqs.cli.transfer.exporter import Exporter, ExportPlan
from cqs.cli.transfer.forecast import Forecast, Rules, add_dependents
from cqs.cli.transfer.import_queues import Target, find_dead_letter_arn, translate_arns
from cqs.cli.transfer.importer import create_definitions
from cqs.cli.transfer.listing import Lister
from cqs.cli.transfer.topic_calls import list_subscriptions
from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.model.limits import BATCH_ENTRIES_MAX
from cqs.model.options.table import ARCHIVE, DELIVERY
from cqs.model.topic import redact_url
from cqs.shapes.extensions import ImportEntry, ImportMessagesResult, PeekedMessage
from cqs.shapes.messages import Message, ReceiveMessageResult
from cqs.util.plural import counted

THREADS = 8
TURN_BATCHES = 20
"""The most batches that a thread moves from one queue before the other queues get their turn."""
IDLE_POLL_S = 1
"""The wait of a receive once the source seems empty. Only a long poll asks all of Amazon's servers."""
_IMPORT_ATTEMPTS = 3
_PROBE_TAG = "cqs-migrate"
_COUNTS = [f"ApproximateNumberOfMessages{state}" for state in ("", "NotVisible", "Delayed")]


class SameQueue(CqsError):
    """Raised when a queue is both source and target, so that its messages would go round for ever."""


class Counts(NamedTuple):
    """Counts the messages of a queue, as its server estimates them."""

    visible: int = 0
    in_flight: int = 0
    delayed: int = 0


@dataclass(eq=False)
class QueueMove:
    """Tracks the migration of one queue. `url` is the source's, `refused` has the ids of messages that the target won't
    take."""

    url: str
    line: QueueLine
    left: Counts = field(default_factory=Counts)
    moved: int = 0
    refused: set[str] = field(default_factory=set)
    is_stopped: bool = False

    @property
    def is_settled(self) -> bool:
        """Whether waiting would move nothing more."""
        return self.is_stopped or sum(self.left) <= len(self.refused)

    @property
    def is_complete(self) -> bool:
        return not (self.is_stopped or self.refused or any(self.left))


class Migration:
    """Empties one server's queues into another's, in the steps `plan`, `prepare` and `run`. Methods raise CqsError.
    `hide_s` is the visibility timeout of a batch under way. `left_out` names the queues and topics whose definitions
    the target does not take; the others move all the same."""

    def __init__(self, source: Client, target: Client, warn: Notify, hide_s: int) -> None:
        self.queues: list[QueueMove] = []
        self.topics: list[TopicLine] = []
        self.left_out: list[str] = []
        self._source, self._target, self._warn, self._hide_s = source, target, warn, hide_s
        self._targets: dict[str, Target] = {}
        self._stopping, self._counting = Event(), Lock()

    @property
    def moved(self) -> int:
        return sum(queue.moved for queue in self.queues)

    def plan(self, names: Sequence[str], rules: Rules, *, is_dry_run: bool) -> None:
        """Reads the named queues and their dead-letter queues, or all queues and topics, and leaves out what the rules
        refuse. A dry run also gives the warnings that `prepare` would give. Changes nothing."""
        with _naming("the source"):
            plan = self._read_definitions(names)
        self._warn_of_copies(plan.topics)
        self.queues, self.topics = [QueueMove(url, line) for url, line in plan.queues.items()], plan.topics
        for queue in self.queues:
            if DELIVERY.find(queue.line.tags):
                raise CqsError(
                    f"{queue.line.name} has single delivery, so a failure here would lose the batch that was received; "
                    f"remove its tag {DELIVERY.name} at the source, and set it here afterwards"
                )
            self._count(queue)
            if archive := ARCHIVE.find(queue.line.tags):
                self._warn(
                    f"{queue.line.name} has an archive, so each message that moves also leaves a copy in {archive}; "
                    f"to avoid that, remove its tag {ARCHIVE.name} at the source, and set it here afterwards"
                )
            if queue.line.is_paused:
                self._warn(f"{queue.line.name} is paused at the source: no message moves until you resume it there")
            if str(_read_redrive(queue.line).get("maxReceiveCount")) == "1":
                self._warn(f"{queue.line.name} allows one receive: an interrupted batch goes to its dead-letter queue")
            with _naming("the target"):
                if self._target.find_queue(queue.line.name) == queue.url:
                    raise SameQueue(f"{queue.url} is both the source and the target")
        forecast = Forecast(self._target, rules, self._warn, self._warn if is_dry_run else lambda _: None)
        with _naming("the target"):
            refused = forecast.find_refused_queues([queue.line for queue in self.queues])
            self.topics, refused_topics = forecast.sort_topics(self.topics)
        self._leave_out(refused, refused_topics)
        if is_dry_run and self.queues:
            self._predict_takes_messages()

    def prepare(self) -> None:
        """Creates the queues and topics that the target lacks. Checks that the target takes messages, before any
        message's receive count is raised at the source."""
        told: set[str] = set()

        def warn_once(text: str) -> None:
            if text not in told:
                told.add(text)
                self._warn(text)

        while not self._create_definitions(warn_once):
            pass
        for queue in (one for one in self.queues if not one.is_stopped):
            self._check_takes_messages(self._targets[queue.line.name])
            self._check_distinct(queue, self._targets[queue.line.name])

    def run(self, show: Notify, wait_s: float) -> None:
        """Moves messages until the source is empty, or none has moved for `wait_s`. If that is infinite, it follows an
        empty source too. The batches under way are finished before an exception leaves.

        A receive may send a message to a dead-letter queue that was just found empty. So all queues are visited in
        each round, and the last round is one that moves nothing between two counts that show nothing."""
        is_idle, was_settled, moved_s = False, False, monotonic()
        with ThreadPoolExecutor(THREADS, "cqs-migrate") as pool:
            try:
                while active := [queue for queue in self.queues if not queue.is_stopped]:
                    show(self._describe_progress())
                    before, poll_s = self.moved, IDLE_POLL_S if is_idle or was_settled else 0
                    turns = [queue for queue in active for _ in range(_count_turns(queue))]
                    list(pool.map(self._take_turn, turns, [poll_s] * len(turns)))
                    list(pool.map(self._count, active))
                    is_idle, is_settled = self.moved == before, all(queue.is_settled for queue in active)
                    if not is_idle:
                        moved_s = monotonic()
                    elif (was_settled and wait_s != float("inf")) if is_settled else monotonic() - moved_s >= wait_s:
                        return
                    was_settled = is_settled
            finally:
                self._stopping.set()

    def _create_definitions(self, warn: Notify) -> bool:
        """Creates the queues and topics at the target. Returns False if it refuses one for a reason of its own, such as
        a permission. It is then left out."""
        queues = dict(enumerate(one.line for one in self.queues if not one.is_stopped))
        topics = dict(enumerate(self.topics, len(queues)))
        try:
            self._targets, _ = create_definitions(self._target, queues, topics, warn)
        except BadLine as error:
            name, cause = (queues.get(error.number) or topics[error.number]).name, error.__cause__
            if not isinstance(cause, CallFailed) or not cause.status or cause.is_transient:
                raise CqsError(f"the target, {name}: {error.reason}") from error
            if error.number in topics:
                self._leave_out({}, {name: error.reason})
            else:
                arns = {
                    one.name: find_dead_letter_arn(one.attributes.get("RedrivePolicy", "")) for one in queues.values()
                }
                dead_of = {source: arn.rpartition(":")[2] for source, arn in arns.items()}
                self._leave_out(add_dependents({name: error.reason}, dead_of), {})
            return False
        return True

    def _leave_out(self, queues: Mapping[str, str], topics: Mapping[str, str]) -> None:
        """Drops queues and topics from the migration, with a warning for each. Takes the reasons by name."""
        for word, reasons in (("queue", queues), ("topic", topics)):
            for name, reason in reasons.items():
                self._warn(f"{word} {name} is refused, and left out: {reason}")
                self.left_out.append(f"{word} {name}")
        for queue in self.queues:
            queue.is_stopped |= queue.line.name in queues
        self.topics = [topic for topic in self.topics if topic.name not in topics]

    def _warn_of_copies(self, topics: Sequence[TopicLine]) -> None:
        """Warns of undelivered copies, which stay at the source. Only a CQS keeps what a subscription could not
        deliver. Other servers refuse the first call."""
        lister = Lister(self._source, lambda _: None, is_local=True)
        with suppress(CallFailed):
            for topic in topics:
                for endpoint, _, arn in list_subscriptions(self._source, topic.arn):
                    if arn and any(True for _ in lister.list_stored(SubscriptionArn=arn)):
                        shown = redact_url(endpoint)
                        self._warn(f"topic {topic.name}: undelivered copies for {shown} stay; `cqs export` has them")

    def _predict_takes_messages(self) -> None:
        """Warns if the target lacks ImportMessages. A call that names no queue is refused in any case, but as unknown
        only by a server that lacks the action."""
        try:
            self._target.call("ImportMessages", Entries=[])
        except CallFailed as error:
            if error.is_unknown_action:
                self._warn("the target takes no messages: they need a CQS without --strict")

    def _read_definitions(self, names: Sequence[str]) -> ExportPlan:
        exporter, wanted = Exporter(self._source, self._warn), list(names)
        while True:
            plan = exporter.plan(wanted, has_messages=False, has_passwords=False)
            dead = {str(_read_redrive(line).get("deadLetterTargetArn", "")) for line in plan.queues.values()}
            missing = sorted(dead - {"", *(line.arn for line in plan.queues.values())}) if names else []
            urls = [url for arn in missing if (url := self._source.find_queue(arn)) and url not in wanted]
            if not urls:
                return plan
            wanted += urls

    def _check_takes_messages(self, target: Target) -> None:
        """Raises CallFailed unless the caller may import into this queue. A call without entries is refused as invalid
        only after the permissions are checked."""
        with _naming(f"the target, {target.line.name}"):
            try:
                self._target.call("ImportMessages", QueueUrl=target.url, Entries=[])
            except CallFailed as error:
                if error.is_unknown_action:
                    raise error.hinted("messages need a CQS without --strict") from error
                if error.code != "InvalidParameterValue":
                    raise

    def _check_distinct(self, queue: QueueMove, target: Target) -> None:
        """Raises SameQueue if a tag that is set at the target appears at the source. Nothing less is proof: one server
        may have many addresses, and two may have made a queue in the same second."""
        with _naming("the source"):
            created = self._source.get_queue_attributes(queue.url).get("CreatedTimestamp")
        if (queue.line.arn, created) != (target.arn, target.attributes["CreatedTimestamp"]):
            return
        self._target.tag_queue(target.url, {_PROBE_TAG: (token := uuid4().hex)})
        try:
            if self._source.list_queue_tags(queue.url).get(_PROBE_TAG) == token:
                raise SameQueue(f"{queue.url} is both the source and the target")
        finally:
            self._target.untag_queue(target.url, [_PROBE_TAG])

    def _count(self, queue: QueueMove) -> None:
        with _naming(f"the source, {queue.line.name}"):
            attributes = self._source.get_queue_attributes(queue.url, _COUNTS)
        queue.left = Counts(*(int(attributes.get(name, 0)) for name in _COUNTS))

    def _describe_progress(self) -> str:
        moved, left = self.moved, sum(sum(queue.left) for queue in self.queues)
        hidden = sum(queue.left.in_flight + queue.left.delayed for queue in self.queues)
        bar = "#" * (20 * moved // (moved + left) if left else 20)
        return f"[{bar:.<20}] {moved} moved, {left} left" + (f" ({hidden} in flight or delayed)" if hidden else "")

    def _take_turn(self, queue: QueueMove, poll_s: int) -> None:
        try:
            for _ in range(TURN_BATCHES):
                if self._stopping.is_set() or queue.is_stopped or not (messages := self._receive(queue, poll_s)):
                    return
                self._delete(queue, self._store(queue, messages))
                poll_s = 0
        except BaseException:
            self._stopping.set()
            raise

    def _receive(self, queue: QueueMove, poll_s: int) -> list[Message]:
        with _naming(f"the source, {queue.line.name}"):
            answer = self._source.call(
                "ReceiveMessage",
                QueueUrl=queue.url,
                MaxNumberOfMessages=BATCH_ENTRIES_MAX,
                VisibilityTimeout=self._hide_s,
                WaitTimeSeconds=poll_s,
                AttributeNames=["All"],
                MessageAttributeNames=["All"],
            )
        try:
            return msgspec.convert(answer, ReceiveMessageResult).messages
        except msgspec.ValidationError as error:
            raise CqsError(f"the source, {queue.line.name}: its messages can't be read: {error}") from error

    def _store(self, queue: QueueMove, messages: Sequence[Message]) -> list[Message]:
        """Imports the messages, and returns those that the target has stored. A refusal stops a FIFO queue, so that
        nothing overtakes, and any queue whose target is full."""
        target = self._targets[queue.line.name]
        entries = [self._to_entry(message, target) for message in messages]
        stored: list[Message] = []
        start = 0
        while start < len(messages) and not queue.is_stopped:
            result = self._import(target, _take_fitting(entries[start:]))
            stored += messages[start : start + len(result.message_ids)]
            start += len(result.message_ids)
            if result.failed is not None:
                if (refused := messages[start].message_id) not in queue.refused:
                    self._warn(f"{target.line.name}: the target refuses message {refused}: {result.failed.message}")
                queue.refused.add(refused)
                queue.is_stopped |= _is_fifo(queue) or result.failed.code == "OverLimit"
                start += 1
        return stored

    def _to_entry(self, message: Message, target: Target) -> ImportEntry:
        """Converts a received message into an entry of ImportMessages. The migration's own receive is not part of the
        message's past."""
        system = dict(message.attributes)
        if (earlier := int(system.pop("ApproximateReceiveCount", 1)) - 1) > 0:
            system["ApproximateReceiveCount"] = str(earlier)
        else:
            system.pop("ApproximateFirstReceiveTimestamp", None)
        if origin := system.get("DeadLetterQueueSourceArn"):
            system["DeadLetterQueueSourceArn"] = translate_arns(origin, target, self._targets)
        peeked = PeekedMessage(
            message_id=message.message_id,
            address="",
            state="in_flight",
            md5_of_body=message.md5_of_body,
            body=message.body,
            size=0,
            attributes=system,
            message_attributes=message.message_attributes,
        )
        return to_import_entry(peeked, is_pool=target.line.is_pool)

    def _import(self, target: Target, entries: Sequence[ImportEntry]) -> ImportMessagesResult:
        """Calls ImportMessages at the target. A call with an unknown outcome is repeated here, since another receive
        would count towards the source's redrive limit."""
        attempts_left = _IMPORT_ATTEMPTS
        with _naming(f"the target, {target.line.name}"):
            while True:
                try:
                    answer = self._target.call("ImportMessages", QueueUrl=target.url, Entries=entries)
                    return msgspec.convert(answer, ImportMessagesResult)
                except CallFailed as error:
                    attempts_left -= 1
                    if not (error.is_in_doubt and attempts_left):
                        raise
                    self._warn(f"{target.line.name}: {counted(len(entries), 'message')} may arrive twice: {error}")

    def _delete(self, queue: QueueMove, messages: Sequence[Message]) -> None:
        """Deletes copied messages at the source. A failure stops the queue, whose messages would otherwise be copied
        again and again."""
        if not messages:
            return
        with self._counting:
            queue.moved += len(messages)
        queue.refused.difference_update(message.message_id for message in messages)
        entries = [{"Id": str(index), "ReceiptHandle": one.receipt_handle} for index, one in enumerate(messages)]
        with _naming(f"the source, {queue.line.name}"):
            failed = self._source.call("DeleteMessageBatch", QueueUrl=queue.url, Entries=entries).get("Failed")
        if failed:
            queue.is_stopped = True
            reason = failed[0].get("Message") or failed[0].get("Code")
            self._warn(f"{queue.line.name}: the source keeps {counted(len(failed), 'copied message')}: {reason}")


def _is_fifo(queue: QueueMove) -> bool:
    return queue.line.name.endswith(".fifo")


def _count_turns(queue: QueueMove) -> int:
    """Returns how many threads move the queue in the next round."""
    return 1 if _is_fifo(queue) else min(THREADS, 1 + queue.left.visible // (TURN_BATCHES * BATCH_ENTRIES_MAX))


def _read_redrive(line: QueueLine) -> dict[str, object]:
    return dict(json.loads(line.attributes.get("RedrivePolicy") or "{}"))


def _take_fitting(entries: Sequence[ImportEntry]) -> Sequence[ImportEntry]:
    """Returns as many of the first entries as fit into one call, and at least one."""
    size = 0
    for index, entry in enumerate(entries):
        size += len(msgspec.json.encode(entry))
        if index and size > BATCH_BYTES:
            return entries[:index]
    return entries


@contextmanager
def _naming(where: str) -> Iterator[None]:
    try:
        yield
    except CallFailed as error:
        error.args = (f"{where}: {error}",)
        raise
