"""Stores messages in a queue or a subscription, batch by batch. `cqs import`, `cqs migrate` and `cqs move-tenant` all
write through it.

Each batch is stored in one step with a checkpoint, a text that says how far the command has come. The server keeps the
checkpoint, so an interrupted command can continue from any machine, and stores no message twice.
"""

from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from typing import Any, NamedTuple

import msgspec

from cqs.cli.transfer import Notify
from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.model import limits
from cqs.shapes.extensions import ImportEntry, PeekedMessage
from cqs.shapes.transfer import ContinueImportResult

BATCH_BYTES = limits.BATCH_SIZE_MAX // 2
_PLAIN = (
    "this server checks no signatures, so it stores encrypted messages in plain text unless it has encrypt_messages"
)


class CannotEncrypt(CqsError):
    """Raised for a message that its source keeps encrypted, and that the target would store in plain text."""

    def __init__(self, holder: str = "the source") -> None:
        super().__init__(
            f"{holder} has encrypted messages, which the target would store in plain text because it checks no "
            'signatures. Restart the target with encrypt_messages = true, or with auth = "signed", and run the command '
            "again"
        )


def is_outage(error: CallFailed) -> bool:
    """Returns whether a call got no answer or found the server unavailable, and so tells nothing of what it can do."""
    return not error.status or (error.is_transient and error.code == "ServiceUnavailable")


def is_encryption_feigned(client: Client) -> bool:
    """Returns whether the server says that it encrypts nothing. Raises CallFailed if it does not answer."""
    try:
        return client.call("ContinueImport", ImportId="", Entries=[]).get("CanEncrypt") is False
    except CallFailed as error:
        if is_outage(error):
            raise
        return False


class Stored(NamedTuple):
    """Says how many of the first entries were stored, and why the next one was refused, if it was."""

    number: int
    refusal: str = ""


class Destination:
    """Keeps one checkpoint in the queue, subscription or topic that `members` names. `source`
    names where the messages come from. The constructor and the methods raise CqsError."""

    def __init__(self, client: Client, members: Mapping[str, Any], source: str, warn: Notify) -> None:
        self.members, self.checkpoint = members, ""
        self._client, self._id, self._warn = client, sha256(source.encode()).hexdigest(), warn
        try:
            found = self._call("", ())
        except CallFailed as error:
            if error.is_unknown_action:
                raise CqsError("messages need a CQS without --strict") from error
            raise
        if found.can_encrypt is None:
            raise CqsError("the server would lose the times and the encryption of messages: upgrade it to this version")
        self.checkpoint, self._can_encrypt, self._must_warn = found.checkpoint, found.can_encrypt, not found.can_encrypt

    def check_encryption(self, message: PeekedMessage) -> None:
        """Raises CannotEncrypt if the message is known to be encrypted, and would not be here. Encryption that is only
        inferred from a queue's attributes gets a warning from `store`: SQS and open servers report it by default."""
        if message.encrypted and not self._can_encrypt:
            raise CannotEncrypt

    def store(self, entries: Sequence[ImportEntry], build_checkpoint: Callable[[int], str]) -> Stored:
        """Stores a batch up to the first entry that is refused. `build_checkpoint` returns the checkpoint that follows
        a number of the entries."""
        if self._must_warn and any(one.encrypted for one in entries):
            self._must_warn = False
            self._warn(_PLAIN)
        stored = Stored(len(entries))
        while stored.number and (refused := self._advance(build_checkpoint(stored.number), entries[: stored.number])):
            stored = refused
        return stored

    def save(self, checkpoint: str) -> None:
        """Changes the checkpoint without storing a message. An empty one removes it."""
        if checkpoint != self.checkpoint:
            self._advance(checkpoint, ())

    def _advance(self, checkpoint: str, entries: Sequence[ImportEntry]) -> Stored | None:
        """Stores all entries and the checkpoint. If an entry is refused, stores nothing, and returns what could be."""
        answer = self._call(checkpoint, entries)
        if answer.failed is not None:
            return Stored(int(answer.failed.id), answer.failed.message or answer.failed.code)
        if answer.checkpoint != checkpoint:
            raise CqsError("the queue was purged, or another import from the same queue is running")
        self.checkpoint = checkpoint
        return None

    def _call(self, checkpoint: str, entries: Sequence[ImportEntry]) -> ContinueImportResult:
        step: dict[str, Any] = {"ImportId": self._id, "OldCheckpoint": self.checkpoint, "NewCheckpoint": checkpoint}
        answer = self._client.call("ContinueImport", **self.members, **step, Entries=msgspec.to_builtins(entries))
        return msgspec.convert(answer, ContinueImportResult)


class Batch[T]:
    """Collects entries while they fit into one call, each with an item by which the caller knows it."""

    def __init__(self) -> None:
        self.entries: list[ImportEntry] = []
        self.items: list[T] = []
        self._size = 0

    def add(self, entry: ImportEntry, item: T) -> bool:
        """Adds the entry if it fits, as the first one always does. Returns whether it did."""
        size = self._size + len(msgspec.json.encode(entry))
        if self.entries and (len(self.entries) == limits.IMPORT_ENTRIES_MAX or size > BATCH_BYTES):
            return False
        self.entries.append(entry)
        self.items.append(item)
        self._size = size
        return True
