"""Tells which values of the configuration file were edited since a server last applied them. Clients change queues and
topics too, so only those edits are applied.

For each declared queue, topic and subscription, a checkpoint in the store has a digest of each value that was applied.
Servers of 0.10.0 leave these checkpoints alone.

    a value of the file, against its checkpoint     the queue, topic or subscription
    ───────────────────────────────────────────     ────────────────────────────────
    is new or edited                                gets it
    is unchanged, or gone                           keeps what it has

Servers that share a store get a new file one after another. So a checkpoint has the time of the file that last changed
it, and an older file counts as unchanged:

    node A                           store                  node B
    file of 10:05, 14 days ════════► 14 days, 10:05
                                                    ◄────── restarts with the file of 09:00, 1 day: reports it
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256

import msgspec

from cqs.auth.users_sync import CLOCK_SKEW_MS_MAX
from cqs.service.engine import Engine

TAG = "tag "
"""What precedes a tag's key in the name of a value."""


class _Applied(msgspec.Struct, frozen=True):
    """Holds what was last applied of an entry, in a format that is stored."""

    identity: str
    """The uid or id of what it was applied to. A successor of the same name has another."""
    digests: dict[str, str]
    file_ms: int = 0


@dataclass(slots=True)
class AppliedFile:
    """Describes the file that a server is applying, and collects warnings about it. `changed_ms` is when it last
    changed, or 0 if no other server has the store."""

    changed_ms: int = 0
    warnings: list[str] = field(default_factory=list)

    async def read_entry(self, engine: Engine, name: str, values: Mapping[str, str]) -> Entry:
        """Returns the entry that has these values, with its checkpoint. Raises StoreUnavailable."""
        text = await engine.store.read_checkpoint(key := f"declared {name}")
        return Entry(engine, self.changed_ms, key, text, values)

    def warn_of_kept(self, place: str, origin: str, names: Iterable[str]) -> None:
        """Adds a warning about the values that differ from the file's, if there are any."""
        if listed := ", ".join(names):
            self.warnings.append(
                f"config: {place}: ({origin}) keeps its own {listed}, since a start applies only edits of the file; "
                "change either side so that they agree"
            )


class Entry:
    """Compares the values of one declared queue, topic or subscription with those that were last applied. `identity`
    is the uid or id of the one that exists now."""

    def __init__(self, engine: Engine, file_ms: int, key: str, text: str, values: Mapping[str, str]) -> None:
        self._engine, self._file_ms, self._key, self._text = engine, file_ms, key, text
        self._last: _Applied | None = None
        with suppress(msgspec.DecodeError):
            self._last = msgspec.json.decode(text, type=_Applied)
        self._digests = {name: sha256(value.encode()).hexdigest()[:16] for name, value in values.items()}

    def is_known(self, identity: object) -> bool:
        """Returns whether the entry has been applied to it before."""
        return self._last is not None and self._last.identity == str(identity)

    def list_edited(self, identity: object) -> set[str]:
        """Returns the names of the values to apply."""
        if self._last is None or not self.is_known(identity):
            return set(self._digests)
        if self._is_outdated(self._last):
            return set()
        return {name for name, digest in self._digests.items() if self._last.digests.get(name) != digest}

    async def record(self, identity: object) -> None:
        """Notes that the edits have been applied, unless another server was faster. Writes nothing if nothing has
        changed. Raises StoreUnavailable, OutcomeUnknown."""
        last = self._last if self.is_known(identity) else None
        if last is None or (last.digests != self._digests and not self._is_outdated(last)):
            text = msgspec.json.encode(_Applied(str(identity), self._digests, self._file_ms)).decode()
            await self._engine.store.replace_checkpoint(self._key, self._text, text)

    def _is_outdated(self, last: _Applied) -> bool:
        return 0 < self._file_ms < last.file_ms <= self._engine.clock.now_ms() + CLOCK_SKEW_MS_MAX


def name_values(attributes: Mapping[str, str], tags: Mapping[str, str]) -> dict[str, str]:
    """Returns attributes and tags as the values of an entry."""
    return {**attributes, **{TAG + key: value for key, value in tags.items()}}
