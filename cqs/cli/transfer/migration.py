"""Moves queues and their messages from any SQS server to CQS.

`mover` carries the messages. From a CQS it takes them as they are stored. Any other server can only deliver them:

    ReceiveMessage at the source ─► store at the target ─► DeleteMessageBatch at the source

After a failure, such a batch becomes visible again at the source. A FIFO queue has one batch under way, and its source
holds back the rest of a group until that batch is deleted, which keeps the order across a kill too.
"""

import json
import math
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cache, partial
from threading import Event
from time import monotonic, sleep
from typing import NamedTuple
from uuid import uuid4

import msgspec

from cqs.cli.transfer import Notify
from cqs.cli.transfer.destination import Destination, is_outage
from cqs.cli.transfer.export_format import BadLine, QueueLine, TopicLine
from cqs.cli.transfer.exporter import Exporter, ExportPlan
from cqs.cli.transfer.forecast import Forecast, Rules, add_dependents
from cqs.cli.transfer.import_histories import restart_replays
from cqs.cli.transfer.import_queues import Target, build_entry, find_dead_letter_arn
from cqs.cli.transfer.importer import create_definitions
from cqs.cli.transfer.listing import Lister
from cqs.cli.transfer.mover import Mover, StoredMessages, check_encryption
from cqs.cli.transfer.topic_calls import list_subscriptions
from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.model import ids
from cqs.model.limits import BATCH_ENTRIES_MAX
from cqs.model.options.table import ARCHIVE, DELIVERY
from cqs.model.topic import redact_url
from cqs.shapes.extensions import PeekedMessage
from cqs.shapes.messages import Message, ReceiveMessageResult
from cqs.util.plural import counted

THREADS = 8
TURN_BATCHES = 20
"""The most batches that a thread moves from one queue before the other queues get their turn."""
IDLE_POLL_S = 1
"""The wait of a receive once the source seems empty. Only a long poll asks all of Amazon's servers."""
_PROBE_TAG = "cqs-migrate"
_COUNTS = [f"ApproximateNumberOfMessages{state}" for state in ("", "NotVisible", "Delayed")]


class SameQueue(CqsError):
    """Raised when a queue is both source and target, so that its messages would go round for ever."""


class _Stopped(Exception):
    """Ends a thread's pass over a queue when the migration stops."""


class Counts(NamedTuple):
    """Counts the messages of a queue, as its server estimates them."""

    visible: int = 0
    in_flight: int = 0
    delayed: int = 0


@dataclass(eq=False)
class QueueMove:
    """Tracks the migration of one queue. `url` is the source's. `is_listed` says that the source can list and cancel
    its messages, so that none has to be received."""

    url: str
    line: QueueLine
    left: Counts = field(default_factory=Counts)
    is_listed: bool = False
    is_stopped: bool = False
    mover: Mover | None = None
    stored: StoredMessages | None = None
    passes: int = 0
    counted: int = 0
    """How many messages had been moved when `left` was counted."""

    @property
    def moved(self) -> int:
        return self.mover.moved if self.mover else 0

    @property
    def refused(self) -> int:
        """The number of messages that can't be moved."""
        return len(self.mover.refused) if self.mover else 0

    @property
    def is_settled(self) -> bool:
        """Whether waiting would move nothing more."""
        return self.is_stopped or (not self.stored.waiting if self.stored else sum(self.left) <= self.refused)

    @property
    def is_complete(self) -> bool:
        return not (self.is_stopped or self.refused or any(self.left) or (self.stored and self.stored.waiting))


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
        self._stopping, self._is_following = Event(), False
        self._show: Notify = lambda _: None

    @property
    def moved(self) -> int:
        return sum(queue.moved for queue in self.queues)

    def plan(self, names: Sequence[str], rules: Rules, *, is_dry_run: bool) -> None:
        """Reads the named queues and their dead-letter queues, or all queues and topics, and leaves out what the rules
        refuse. A dry run also gives the warnings that `prepare` would give. Changes nothing. Raises CannotEncrypt
        if messages would lose their encryption."""
        with _naming("the source"):
            plan = self._read_definitions(names)
        self._warn_of_copies(plan.topics)
        self.queues, self.topics = [QueueMove(url, line) for url, line in plan.queues.items()], plan.topics
        for queue in self.queues:
            with _naming(f"the source, {queue.line.name}"):
                queue.is_listed = self._can_list(queue)
            if not queue.is_listed:
                self._check_receivable(queue)
            self._count(queue)
            with _naming("the target"):
                if self._target.find_queue(queue.line.name) == queue.url:
                    raise SameQueue(f"{queue.url} is both the source and the target")
        forecast = Forecast(self._target, rules, self._warn, self._warn if is_dry_run else lambda _: None)
        with _naming("the target"):
            refused = forecast.find_refused_queues([queue.line for queue in self.queues])
            self.topics, refused_topics = forecast.sort_topics(self.topics)
        self._leave_out(refused, refused_topics)
        if listed := [queue.url for queue in self.queues if queue.is_listed and not queue.is_stopped]:
            check_encryption(self._source, self._target, listed)
        if is_dry_run and self.queues:
            self._predict_takes_messages()

    def prepare(self) -> None:
        """Creates the queues and topics that the target lacks. Checks that the target takes messages, before any
        message's receive count is raised at the source."""
        warn_once = cache(self._warn)
        while not self._create_definitions(warn_once):
            pass
        for queue in (one for one in self.queues if not one.is_stopped):
            self._open(queue, self._targets[queue.line.name], warn_once)
            self._check_distinct(queue, self._targets[queue.line.name])

    def run(self, show: Notify, wait_s: float) -> None:
        """Moves messages until the source is empty, or none has moved for `wait_s`. If that is infinite, it follows an
        empty source too. The batches under way are finished before an exception leaves.

        Of a listed queue, only the messages that its first pass finds are moved, unless the source is followed. A
        receive may send a message to a dead-letter queue that was just found empty. So all queues are visited in
        each round, and the last round is one that moves nothing between two counts that show nothing."""
        is_idle, was_settled, moved_s = False, False, monotonic()
        self._is_following, self._show = wait_s == math.inf, show
        with ThreadPoolExecutor(THREADS, "cqs-migrate") as pool:
            try:
                while active := [queue for queue in self.queues if not queue.is_stopped]:
                    show(self._describe_progress())
                    before, poll_s = self.moved, IDLE_POLL_S if is_idle or was_settled else 0
                    turns = [(queue, lane, poll_s) for queue in active for lane in range(_count_turns(queue))]
                    list(pool.map(self._take_turn, *zip(*turns, strict=True)))
                    list(pool.map(self._count, active))
                    is_idle, is_settled = self.moved == before, all(queue.is_settled for queue in active)
                    if not is_idle:
                        moved_s = monotonic()
                    elif (was_settled and not self._is_following) if is_settled else monotonic() - moved_s >= wait_s:
                        break
                    elif (self._is_following or not is_settled) and all(queue.stored for queue in active):
                        sleep(IDLE_POLL_S)
                    was_settled = is_settled
            finally:
                self._stopping.set()
        for queue in self.queues:
            if queue.mover and queue.is_complete:
                queue.mover.finish()

    def _can_list(self, queue: QueueMove) -> bool:
        """Returns whether the source lets the caller list the queue's messages and cancel them. No message has the
        address that it tries."""
        try:
            self._source.call("ExportMessages", QueueUrl=queue.url)
            self._source.call("CancelMessages", QueueUrl=queue.url, Entries=[{"Id": "0", "MessageId": ids.text_of(1)}])
        except CallFailed as error:
            if is_outage(error):
                raise
            return False
        return True

    def _check_receivable(self, queue: QueueMove) -> None:
        """Raises CqsError if receiving and deleting the queue's messages could lose or duplicate them, and warns of
        what would hold them up."""
        name, tags = queue.line.name, queue.line.tags
        for option, effect in (
            (DELIVERY, "a failure here would lose a batch"),
            (ARCHIVE, "its archive would get a copy of each"),
        ):
            if option.find(tags):
                raise CqsError(
                    f"the messages of {name} have to be received, so {effect}; remove its tag {option.name} at the "
                    "source, and set it here afterwards"
                )
        if queue.line.is_paused:
            self._warn(f"{name} is paused at the source: no message moves until you resume it there")
        if str(_read_redrive(queue.line).get("maxReceiveCount")) == "1":
            self._warn(f"{name} allows one receive: an interrupted batch goes to its dead-letter queue")

    def _create_definitions(self, warn: Notify) -> bool:
        """Creates the queues and topics at the target. Returns False if it refuses one for a reason of its own, such as
        a permission. It is then left out."""
        queues = dict(enumerate(one.line for one in self.queues if not one.is_stopped))
        topics = dict(enumerate(self.topics, len(queues)))
        try:
            self._targets, created = create_definitions(self._target, queues, topics, warn)
            restart_replays(self._target, created, self._targets, warn)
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

    def _open(self, queue: QueueMove, target: Target, warn: Notify) -> None:
        """Reads the queue's checkpoints at the target, which also shows that the caller may import into it."""
        name, members = target.line.name, {"QueueUrl": target.url}
        with _naming(f"the target, {name}"):
            lanes = [
                Destination(self._target, members, f"migrate {queue.line.arn} {lane}", warn)
                for lane in range(_count_lanes(queue))
            ]
        to_entry = partial(build_entry, target=target, targets=self._targets)
        queue.mover = Mover(lanes, to_entry, _is_ordered(queue), lambda text: warn(f"{name}: {text}"), self._end_batch)
        if queue.is_listed:
            queue.stored = StoredMessages(self._source, queue.url, queue.mover, queue.line.is_pool)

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
        queue.counted = queue.moved

    def _describe_progress(self) -> str:
        moved = self.moved
        left = sum(max(0, sum(queue.left) + queue.counted - queue.moved) for queue in self.queues)
        hidden = sum(queue.left.in_flight + queue.left.delayed for queue in self.queues)
        bar = "#" * (20 * moved // (moved + left) if left else 20)
        return f"[{bar:.<20}] {moved} moved, {left} left" + (f" ({hidden} in flight or delayed)" if hidden else "")

    def _take_turn(self, queue: QueueMove, lane: int, poll_s: int) -> None:
        assert queue.mover is not None
        try:
            with suppress(_Stopped), _naming(queue.line.name):
                if queue.stored:
                    self._move_listed(queue, queue.stored)
                else:
                    self._move_received(queue, queue.mover, lane, poll_s)
            queue.is_stopped |= queue.mover.is_ordered and queue.refused > 0
        except BaseException:
            self._stopping.set()
            raise

    def _move_listed(self, queue: QueueMove, stored: StoredMessages) -> None:
        """Makes a pass over the queue, unless it would find nothing to move."""
        has_news = self._is_following and queue.left.visible + queue.left.delayed > queue.refused
        if not self._stopping.is_set() and (not queue.passes or stored.waiting or has_news):
            queue.passes += 1
            stored.move_all(is_following=self._is_following)

    def _end_batch(self) -> None:
        if self._stopping.is_set():
            raise _Stopped
        self._show(self._describe_progress())

    def _move_received(self, queue: QueueMove, mover: Mover, lane: int, poll_s: int) -> None:
        for _ in range(TURN_BATCHES):
            if self._stopping.is_set() or queue.is_stopped or (mover.is_ordered and mover.refused):
                return
            if not (messages := self._receive(queue, poll_s)):
                return
            handles = {one.message_id: one.receipt_handle for one in messages}
            mover.move(map(_to_listed, messages), partial(self._delete, queue, handles), lane)
            poll_s = 0

    def _receive(self, queue: QueueMove, poll_s: int) -> list[Message]:
        with _naming("the source"):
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

    def _delete(
        self, queue: QueueMove, handles: Mapping[str, str], messages: Sequence[PeekedMessage]
    ) -> list[PeekedMessage]:
        """Deletes copied messages at the source, and returns those that are gone. A failure stops the queue, whose
        messages would otherwise be received again and again."""
        entries = [{"Id": str(index), "ReceiptHandle": handles[one.message_id]} for index, one in enumerate(messages)]
        with _naming("the source"):
            failed = self._source.call("DeleteMessageBatch", QueueUrl=queue.url, Entries=entries).get("Failed", [])
        if failed:
            queue.is_stopped = True
            reason = failed[0].get("Message") or failed[0].get("Code")
            self._warn(f"{queue.line.name}: the source keeps {counted(len(failed), 'copied message')}: {reason}")
        kept = {one.get("Id") for one in failed}
        return [one for index, one in enumerate(messages) if str(index) not in kept]


def _to_listed(message: Message) -> PeekedMessage:
    """Returns a received message as it was before that receive, which is not part of its past."""
    system = dict(message.attributes)
    if (earlier := int(system.pop("ApproximateReceiveCount", 1)) - 1) > 0:
        system["ApproximateReceiveCount"] = str(earlier)
    else:
        system.pop("ApproximateFirstReceiveTimestamp", None)
    return PeekedMessage(
        message_id=message.message_id,
        address="",
        state="ready",
        md5_of_body=message.md5_of_body,
        body=message.body,
        size=0,
        attributes=system,
        message_attributes=message.message_attributes,
    )


def _is_ordered(queue: QueueMove) -> bool:
    return queue.line.name.endswith(".fifo") or queue.line.is_pool


def _count_lanes(queue: QueueMove) -> int:
    """Returns how many threads can move the queue at once."""
    return 1 if queue.is_listed or _is_ordered(queue) else THREADS


def _count_turns(queue: QueueMove) -> int:
    """Returns how many threads move the queue in the next round."""
    return min(_count_lanes(queue), 1 + queue.left.visible // (TURN_BATCHES * BATCH_ENTRIES_MAX))


def _read_redrive(line: QueueLine) -> dict[str, object]:
    return dict(json.loads(line.attributes.get("RedrivePolicy") or "{}"))


@contextmanager
def _naming(where: str) -> Iterator[None]:
    try:
        yield
    except CallFailed as error:
        error.args = (f"{where}: {error}",)
        raise
