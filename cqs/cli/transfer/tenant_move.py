"""Moves a tenant's messages and own limits to another pool, on the same server or another. A tenant is the part of a
message group id before the first `/`, and its own limits are those that override the pool's defaults.

    source:  note ─► pause ─┐              ┌─► move the messages (`mover`) ─► reset limits ─► drop note
    target:                 └─► set limits ┘

A move may be killed between any two calls and run again, from any machine:

- Before the move pauses a tenant, it notes in a tag of the source that the pause is its own, and not to be moved.
- The limits are at the target before any message, so that none escapes a pause or a rate. A source without own limits
  leaves the target's alone: that is also how it looks after a move.
"""

import hashlib
import secrets
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from time import sleep
from typing import Any

import msgspec

from cqs.cli.transfer import Notify
from cqs.cli.transfer.copying import to_queue_entry
from cqs.cli.transfer.destination import Destination
from cqs.cli.transfer.export_format import QueueLine
from cqs.cli.transfer.listing import Lister
from cqs.cli.transfer.mover import Mover, StoredMessages, check_encryption, naming_target
from cqs.cli.transfer.pool_calls import OwnLimits, find_tenant, write_own_limits
from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.shapes.extensions import ImportEntry, PeekedMessage
from cqs.util.plural import counted

POLL_S = 0.5
POLLS_MAX = 60
"""How often the count of messages in flight is read before the store is read again, whatever that count says."""


class SamePool(CqsError):
    """Raised when the target of a move is its source."""


@dataclass(frozen=True, slots=True)
class Place:
    """Calls the pool at one end of a move, through the client of its server."""

    client: Client
    url: str

    def call(self, action: str, **members: Any) -> dict[str, Any]:
        return self.client.call(action, QueueUrl=self.url, **members)

    def read_tag(self, key: str) -> str | None:
        tags: dict[str, str] = self.call("ListQueueTags").get("Tags", {})
        return tags.get(key)

    def describe(self) -> QueueLine:
        """Returns the queue's attributes and tags."""
        attributes = self.call("GetQueueAttributes", AttributeNames=["All"])["Attributes"]
        arn = attributes["QueueArn"]
        return QueueLine(arn.rpartition(":")[2], arn, attributes, self.call("ListQueueTags").get("Tags", {}))

    def identify(self) -> tuple[str, str, str]:
        """Returns the pool's account, name and time of creation, which pools of different servers may share."""
        found = self.call("GetQueueAttributes", AttributeNames=["QueueArn", "CreatedTimestamp"])["Attributes"]
        *_, account, name = found["QueueArn"].split(":")
        return account, name, found["CreatedTimestamp"]


class Move:
    """Moves one tenant from the source pool to the target, or continues a move that was interrupted."""

    def __init__(self, source: Place, target: Place, tenant: str, show: Notify, warn: Notify) -> None:
        self.moved = 0
        self._source, self._target, self._tenant, self._show, self._warn = source, target, tenant, show, warn
        self._target_account = ""
        # A tenant's name may be as long as a whole tag key.
        self._note = f"cqs-move:{hashlib.sha256(tenant.encode(errors='replace')).hexdigest()[:16]}"

    def check(self) -> None:
        """Raises CallFailed unless both are pools, SamePool if they are the same, and CannotEncrypt if messages would
        lose their encryption."""
        find_tenant(self._source.client, self._source.url, self._tenant)
        with naming_target():
            find_tenant(self._target.client, self._target.url, self._tenant)
            identity = self._target.identify()
        self._target_account = identity[0]
        if identity == self._source.identify() and self._is_tag_shared():
            raise SamePool("--to names the pool that the tenant is in")
        check_encryption(self._source.client, self._target.client, [self._source.url], self._tenant)

    def is_tenant_known(self) -> bool:
        """Returns whether either pool has messages or limits of the tenant, or a move of it was begun."""
        if any(find_tenant(one.client, one.url, self._tenant) for one in (self._source, self._target)):
            return True
        return self._source.read_tag(self._note) is not None or self._is_any_stored()

    def list_risks(self) -> list[str]:
        """Returns a warning for each setting by which the target could lose or refuse messages that the source
        keeps."""
        ours, theirs = (
            place.call("GetQueueAttributes", AttributeNames=["All"])["Attributes"]
            for place in (self._source, self._target)
        )
        risks = []
        if "RedrivePolicy" in ours and "RedrivePolicy" not in theirs:
            risks.append("the target has no dead-letter queue, so failed jobs are dropped there")
        if int(theirs["MessageRetentionPeriod"]) < int(ours["MessageRetentionPeriod"]):
            risks.append("the target has a shorter MessageRetentionPeriod, and refuses messages that are due after it")
        return risks

    def run(self) -> None:
        """Pauses the tenant, and moves its limits and the messages that it has then. It waits for those in flight.
        Raises CqsError if one of them stays."""
        source, target, name = self._source, self._target, self._name_source()
        with naming_target():
            lane = Destination(target.client, {"QueueUrl": target.url}, name, self._warn)

        def show() -> None:
            self._show(f"moving: {counted(mover.moved, 'message')}")

        to_entry = partial(self._build_entry, source.describe(), cache(self._find_source))
        mover = Mover([lane], to_entry, is_ordered=True, warn=lambda _: None, after_batch=show)
        stored = StoredMessages(source.client, source.url, mover, is_pool=True, tenant=self._tenant)
        if own := self._pause():
            with naming_target():
                write_own_limits(target.client, target.url, self._tenant, own)
        while True:
            stored.move_all()
            self.moved = mover.moved
            if mover.refused:
                raise CqsError(next(iter(mover.refused.values())))
            if not stored.waiting:
                break
            self._show(f"waiting for {counted(stored.waiting, 'message')} in flight, or behind one that is")
            self._wait_for_consumers()
        mover.finish()
        write_own_limits(source.client, source.url, self._tenant, {})
        source.call("UntagQueue", TagKeys=[self._note])
        if self._is_any_stored():
            self._warn("messages that were sent during the move stay at the source")

    def _wait_for_consumers(self) -> None:
        """Waits until the tenant has no message in flight, for at most POLLS_MAX polls. It asks only for a count, since
        a pass reads the whole pool from the store."""
        for _ in range(POLLS_MAX):
            sleep(POLL_S)
            if not find_tenant(self._source.client, self._source.url, self._tenant).get("InFlight"):
                return

    def _name_source(self) -> str:
        return " ".join(("move", *self._source.identify(), self._tenant))

    def _is_any_stored(self) -> bool:
        """Returns whether the source's store has a message of the tenant, which its cache may not show."""
        faults: list[str] = []
        lister = Lister(self._source.client, faults.append)
        return any(True for _ in lister.list_stored(QueueUrl=self._source.url, Tenant=self._tenant)) or bool(faults)

    def _is_tag_shared(self) -> bool:
        """Returns whether a tag that is set at the source appears at the target. That may be another node of the same
        cluster, which reads the queue again when it changes its tags."""
        keys, value = [f"{self._note}:source", f"{self._note}:target"], secrets.token_hex(8)
        self._source.call("TagQueue", Tags={keys[0]: value})
        self._target.call("TagQueue", Tags={keys[1]: value})
        is_shared = self._target.read_tag(keys[0]) == value
        for place in (self._source, self._target):
            place.call("UntagQueue", TagKeys=keys)
        return is_shared

    def _pause(self) -> OwnLimits:
        """Pauses the tenant at the source. Returns the tenant's own limits without the pause that this or an earlier
        run has set."""
        own: OwnLimits = find_tenant(self._source.client, self._source.url, self._tenant).get("OwnLimits", {})
        if not own.get("Paused"):
            self._source.call("TagQueue", Tags={self._note: self._tenant})
            self._source.call("SetTenant", Tenant=self._tenant, Paused=True)
        elif self._source.read_tag(self._note) is not None:
            del own["Paused"]
        return own

    def _find_source(self, arn: str) -> QueueLine | None:
        """Returns the queue that a dead letter came from, or None if it is gone or the caller may not read it."""
        client = self._source.client
        try:
            url = client.find_queue(arn)
            return Place(client, url).describe() if url else None
        except CallFailed as error:
            if not error.status or error.is_transient:
                raise
            return None

    def _build_entry(
        self, pool: QueueLine, find_source: Callable[[str], QueueLine | None], message: PeekedMessage
    ) -> ImportEntry:
        entry = to_queue_entry(message, pool, find_source)
        if f":{self._target_account}:" in (entry.dead_letter_queue_source_arn or ""):
            return entry
        return msgspec.structs.replace(entry, dead_letter_queue_source_arn=None)
