"""Moves messages from a queue or a tenant of one server into a queue of CQS, for `cqs migrate` and `cqs move-tenant`.

    read at the source ─► store at the target, with a checkpoint ─► delete at the source

A message is deleted only once the target has stored it, so a failure loses nothing. The checkpoint has a fingerprint of
each message that is stored and may not be deleted yet. A repeated command only deletes those, so it stores none twice.
"""

from base64 import b64encode
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from hashlib import blake2b
from threading import Lock

from cqs.cli.transfer import Notify
from cqs.cli.transfer.destination import Batch, CannotEncrypt, Destination, is_encryption_feigned
from cqs.cli.transfer.listing import DAMAGED, Lister
from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.shapes.extensions import ImportEntry, PeekedMessage
from cqs.shapes.transfer import CHECKPOINT_LENGTH_MAX, EXPIRED

_FINGERPRINT_BYTES = 9
_FINGERPRINTS_MAX = CHECKPOINT_LENGTH_MAX // (_FINGERPRINT_BYTES * 4 // 3 + 1) - 2

Delete = Callable[[Sequence[PeekedMessage]], Sequence[PeekedMessage]]
"""Deletes messages at the source, and returns those that are gone."""


@dataclass(eq=False)
class Mover:
    """Moves the messages of one source. Each of the `lanes` has its own checkpoint, and serves one thread at a time.
    Methods raise CqsError."""

    lanes: Sequence[Destination]
    to_entry: Callable[[PeekedMessage], ImportEntry]
    is_ordered: bool
    """Whether a message that can't be moved stops the move, so that no other overtakes it."""
    warn: Notify
    after_batch: Callable[[], None]
    moved: int = 0
    """How many messages it has stored at the target."""
    refused: dict[str, str] = field(default_factory=dict)
    """The reason for each message that can't be moved, by a text that names the message."""

    def __post_init__(self) -> None:
        self._copied = {one for lane in self.lanes for one in lane.checkpoint.split()[1:]}
        self._counting = Lock()

    def move(
        self, messages: Iterable[PeekedMessage], delete: Delete, lane: int = 0, is_outdated: Callable[[], bool] = bool
    ) -> None:
        """Moves the messages in their order. If that matters, it ends at the first one that is refused. It also ends
        after a batch if the rest `is_outdated`."""
        batch = Batch[PeekedMessage]()
        for message in messages:
            self.lanes[lane].check_encryption(message)
            entry = self.to_entry(message)
            if not batch.add(entry, message):
                if not self._move_batch(batch, delete, self.lanes[lane]) or is_outdated():
                    return
                batch = Batch()
                batch.add(entry, message)
        if batch.items:
            self._move_batch(batch, delete, self.lanes[lane])

    def refuse(self, name: str, reason: str) -> None:
        """Records why the message of this name stays at the source, and tells the user once."""
        if name not in self.refused:
            self.warn(reason)
        self.refused[name] = reason

    def finish(self) -> None:
        """Removes the checkpoints. Call it once the source has none of the copied messages any more."""
        for lane in self.lanes:
            lane.save("")

    def _move_batch(self, batch: Batch[PeekedMessage], delete: Delete, lane: Destination) -> bool:
        """Returns whether later messages may follow."""
        pairs = zip(batch.items, batch.entries, strict=True)
        fresh = [(message, entry) for message, entry in pairs if _fingerprint(message) not in self._copied]
        may_go_on = True
        while fresh and may_go_on:
            prints = [_fingerprint(message) for message, _ in fresh]
            with naming_target():
                count, refusal = lane.store([entry for _, entry in fresh], self._plan_checkpoint(lane, prints))
            self._copied.update(prints[:count])
            with self._counting:
                self.moved += count
            if refusal:
                name = _name(fresh[count][0])
                self.refuse(name, f"the target refuses message {name}: {refusal}")
                may_go_on = not self.is_ordered
            fresh = fresh[count + 1 :]
        if copied := [message for message in batch.items if _fingerprint(message) in self._copied]:
            for message in delete(copied):
                self._copied.discard(_fingerprint(message))
                self.refused.pop(_name(message), None)
        self.after_batch()
        return may_go_on

    def _plan_checkpoint(self, lane: Destination, prints: Sequence[str]) -> Callable[[int], str]:
        """Returns the lane's next checkpoint by the number of stored messages. It begins with a count of the batches,
        so that it differs from the last one."""
        number, *earlier = lane.checkpoint.split() or ["0"]
        kept = [one for one in earlier if one in self._copied]
        return lambda count: " ".join([str(int(number) + 1), *[*kept, *prints[:count]][-_FINGERPRINTS_MAX:]])


@dataclass(eq=False)
class StoredMessages:
    """Moves the messages of a queue of CQS, or of one tenant, without receiving them. So a delay, a pause or a rate
    does not hold them up, and the queue's archive gets no copies. The messages to move are those that the first pass
    finds. Methods raise CqsError."""

    client: Client
    url: str
    mover: Mover
    is_pool: bool
    tenant: str | None = None
    waiting: int = 0
    """How many of the messages have stayed in the last pass because they, or earlier ones of their FIFO group or
    zone, were in flight, or because it is not certain that they are deleted."""
    _last_address: str | None = None
    _is_outdated: bool = False

    def move_all(self, *, is_following: bool = False) -> None:
        """Makes one pass. `is_following` also moves the messages that have arrived since the first.

        Outside a pool, the pass ends early if a consumer has taken one of its messages. That consumer may have
        processed the rest of the listing too, which the target would deliver again."""
        self.waiting, self._is_outdated = 0, False
        if is_following:
            self._last_address = None
        with closing(self._list_movable()) as messages:
            self.mover.move(messages, self._cancel, is_outdated=lambda: self._is_outdated)

    def _list_movable(self) -> Generator[PeekedMessage]:
        is_fifo = self.mover.is_ordered and not self.is_pool

        def lack(reason: str) -> None:
            if is_fifo and reason.endswith(DAMAGED):
                raise CqsError(f"{reason} at the source, and nothing may overtake it")
            self.mover.refuse(reason, f"{reason} at the source")

        held: set[str | None] = set()
        last, highest = self._last_address, ""
        for message in Lister(self.client, lack).list_queue(self.url, is_pool=self.is_pool, tenant=self.tenant):
            highest, group = max(highest, message.address), message.attributes.get("MessageGroupId")
            if last is not None and message.address > last:
                continue
            if message.state == EXPIRED:
                lack(f"message {message.address} has expired, and waits for its dead-letter queue")
            elif message.state == "in_flight" or group in held:
                self.waiting += 1
                if self.mover.is_ordered:
                    held.add(group)
            else:
                yield message
        self._last_address = highest if last is None else last

    def _cancel(self, messages: Sequence[PeekedMessage]) -> Sequence[PeekedMessage]:
        entries = [{"Id": str(index), "MessageId": one.address} for index, one in enumerate(messages)]
        answer = self.client.call("CancelMessages", QueueUrl=self.url, Entries=entries)
        if failed := answer.get("Failed"):
            raise CqsError(f"a copied message was not deleted: {failed[0]['Message']}")
        outcomes = {int(one["Id"]): one["Outcome"] for one in answer["Successful"]}
        gone = [one for index, one in enumerate(messages) if outcomes[index] == "cancelled"]
        self._is_outdated = not self.is_pool and len(gone) < len(messages)
        if self._is_outdated or "in_flight" in outcomes.values():
            self.mover.warn("a consumer of the source may have got messages that are moved too; stop the consumers")
        self.waiting += len(messages) - len(gone)  # A pool does not find a stored message that its cache lacks.
        return gone


def check_encryption(source: Client, target: Client, urls: Iterable[str], tenant: str | None = None) -> None:
    """Raises CannotEncrypt if one of these queues of a CQS has an encrypted message that the target would store in
    plain text. It reads the messages only if the target encrypts nothing. Also raises CallFailed."""
    with naming_target():
        if not is_encryption_feigned(target):
            return
    for url in urls:
        messages = Lister(source, lambda _: None).list_stored(QueueUrl=url, Tenant=tenant)
        # A server that does not tell of one message tells of none.
        if next((one.encrypted for one in messages if one.encrypted is not False), None):
            raise CannotEncrypt(url.rpartition("/")[2])


@contextmanager
def naming_target() -> Iterator[None]:
    """Makes a failed call say that it went to the target."""
    try:
        yield
    except CallFailed as error:
        hint = " (TO_AWS_ACCESS_KEY_ID and TO_AWS_SECRET_ACCESS_KEY give it other keys)" if error.status == 403 else ""
        raise CallFailed(f"the target: {str(error).removesuffix('.')}{hint}", error.code, error.status) from error


def _name(message: PeekedMessage) -> str:
    return message.address or message.message_id


def _fingerprint(message: PeekedMessage) -> str:
    text = f"{_name(message)} {message.md5_of_body}".encode()
    return b64encode(blake2b(text, digest_size=_FINGERPRINT_BYTES).digest()).decode()
