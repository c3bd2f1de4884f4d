"""Writes the records of a spool to the journal's files. It runs in a process of its own
(`cqs.telemetry.journal.recording`).

It survives a full disk and a lost directory: it counts lost events, retries every RETRY_MS, and when a write succeeds,
writes how many are missing.

After each step it saves a checkpoint in the spool. If it is killed, its successor cuts the file back to that point and
repeats the step, so each event is written once:

    read records ──► write lines ──► checkpoint ──► finish closed files, and let the server overwrite the records
    └──── repeated after a kill ────┘
"""

import marshal
import os
import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from cqs.events import EventName
from cqs.telemetry.audit.faults import CRASH, Fault, encode_faults
from cqs.telemetry.journal import files, records
from cqs.telemetry.journal import spool as spools
from cqs.telemetry.journal.lines import Numberer
from cqs.telemetry.journal.options import JournalOptions
from cqs.telemetry.journal.records import BEGIN, DROPPED, END, Note, Orphans, PlainIntent, Record, Report
from cqs.telemetry.journal.spool import Spool
from cqs.telemetry.journal.writer import Writer
from cqs.util.clock import Clock
from cqs.util.files import lock

RETRY_MS = 1_000
_STEP_BYTES = 1 << 18
"""About the most bytes of records that are written at once."""
_ORPHANS_FOLDER = ".intents"


@dataclass
class Checkpoint:
    """Holds all that another recorder needs to go on."""

    options: str
    incarnation: str
    position: int
    writer: dict[str, Any] = field(default_factory=dict)
    unreported: int = 0
    """The number of missing events that no line states yet."""
    last_ms: int = 0
    intents: dict[int | str, list[PlainIntent]] = field(default_factory=dict)
    """The open intents by key, which is a number for the server's own, and a text for orphans."""
    is_ended: bool = False


def read_checkpoint(spool: Spool) -> Checkpoint:
    """Returns the spool's checkpoint. Raises ValueError if it has none."""
    try:
        return Checkpoint(**marshal.loads(spool.load_checkpoint()))
    except (EOFError, TypeError) as error:
        raise ValueError("The spool has no checkpoint.") from error


class Recorder:
    """Writes a spool's records to the files of one incarnation, and rotates and prunes those."""

    def __init__(self, rules: JournalOptions, clock: Clock, spool: Spool) -> None:
        self._rules = rules
        self._clock = clock
        self._spool = spool
        self._pruned = self._lost = 0
        self._failed_ms: int | None = None
        self._reason = ""
        self._notes: list[Note] = []
        self._start_at(Checkpoint(rules.packed(), spool.name, 0))

    def _start_at(self, state: Checkpoint) -> None:
        rules, self._state = self._rules, state
        self._numberer = Numberer(files.node_name(rules.node), state.incarnation, rules.sample_every)
        self._writer = Writer(
            rules.folder,
            self._numberer,
            self._clock,
            file_bytes_max=rules.file_bytes_max,
            file_age_ms=rules.file_age_ms,
        )
        self._adopted = {key: records.to_orphans(own) for key, own in state.intents.items() if isinstance(key, str)}

    def resume(self) -> None:
        """Goes back to the checkpoint of a killed recorder. Raises ValueError without one, and OSError if the files are
        no longer as it left them."""
        self._start_at(read_checkpoint(self._spool))
        self._writer.restore(self._state.writer)

    def open(self, rng: random.Random) -> None:
        """Creates the directory, finishes files left by dead processes, and begins a file or resumes one. If it can't
        resume, it begins another incarnation, and the missing end of the first shows the gap. Raises OSError; it is
        usable afterwards, as after any failure."""
        if self._spool.is_begun:
            try:
                self.resume()
            except OSError, ValueError:
                self._start_at(Checkpoint(self._rules.packed(), spools.draw_name(rng), self._spool.taken))
        self._save()
        self._spool.is_begun = True
        self._rules.folder.mkdir(parents=True, exist_ok=True)
        self._tidy()
        self._writer.open()
        self._save()

    def record(self, head: int) -> None:
        """Writes the spool's records up to this position, and starts a new file when the current one is due or was
        deleted. Never raises OSError; raises ValueError if the spool is damaged."""
        start, intents = self._state.position, self._state.intents
        calls: list[Record] = []
        step_end = _STEP_BYTES
        for record, end in records.decode_records(self._spool.read(start, head)):
            kind, _, _, common, values = record
            if kind == BEGIN:
                intents[common] = list(values)
            elif kind == END:
                intents.pop(common, None)
            elif kind != DROPPED:
                calls.append(record)
            if kind == DROPPED or end >= step_end:
                self._step(calls, start + end, common if kind == DROPPED else 0)
                calls, step_end = [], end + _STEP_BYTES
        self._step(calls, head)

    def _step(self, calls: Sequence[Record], position: int, dropped_after: int = 0) -> None:
        self._spool.taken = self._state.position = position
        if calls:
            self._state.last_ms = calls[-1][1]
            self._write(calls)
        self._state.unreported += dropped_after
        if (deleted := self._writer.deleted) is not None:
            self._fail("its file was deleted", deleted)
            self._failed_ms = None
        if self._state.unreported:
            self._write([])
        if self._writer.is_due:
            self._rotate()
        self._save()

    def adopt_orphans(self) -> None:
        """Takes over the intents that ended servers have left in the folder. The next report has them."""

        def keep(found: Orphans) -> None:
            self._state.intents.update({key: [*own] for key, own in found.items()})
            self._adopted |= found
            self._save()

        with suppress(OSError):
            _adopt_orphans(self._rules.folder, keep)

    def close(self, *, may_prune: bool = True) -> None:
        """Ends the incarnation of a server that has stopped or died, and deletes its spool. Idempotent; never raises
        OSError."""
        try:
            if not self._state.is_ended:
                self._failed_ms = None
                self.record(self._spool.head)
                self._state.is_ended = True
                self._write_end()
            self._tidy(may_prune)
        except OSError as error:
            self._fail(_reason_of(error), 0)
        spools.delete(self._spool.name)

    def _write_end(self) -> None:
        """Writes the open intents, the crash if it was one, and the closing line. If the last events are missing, so
        is that line, and nothing is dated later than the start of the gap."""
        state, spool = self._state, self._spool
        own = [intent for key, intents in state.intents.items() if isinstance(key, int) for intent in intents]
        at_ms = max(state.last_ms, 0 if spool.is_incomplete else spool.alive_ms, *(intent[3] for intent in own))
        calls = [record for intent in own for record in records.to_doubtful(intent, "", at_ms)]
        if not (spool.is_stopped or spool.is_incomplete):
            crash = Fault(kind=CRASH, subject=self._numberer.node, from_ms=at_ms, until_ms=at_ms, shards=None)
            calls.append((EventName.ALIVE.value, at_ms, records.NOWHERE, "", [{"faults": encode_faults([crash])}]))
        if calls:
            self._write(calls)
        unsettled = [intents for intents in state.intents.values() if any(one[0] != records.HIDE for one in intents)]
        left = {f"{state.incarnation}.{index}": records.to_orphans(intents) for index, intents in enumerate(unsettled)}
        _leave_orphans(self._rules.folder, state.incarnation, left)
        if spool.is_incomplete or state.unreported:
            self._writer.abandon()
        else:
            self._writer.close(is_last=bool(spool.is_stopped), is_recovered=not spool.is_stopped)

    def abandon(self) -> None:
        """Leaves the file without a closing line, so that its reader sees that the end is missing."""
        self._writer.abandon()

    def report(self) -> Report:
        """Returns what happened since the last report, and why nothing can be written now."""
        report = Report(self._state.position, self._lost, self._notes, self._adopted, self._reason)
        self._lost, self._notes, self._adopted = 0, [], {}
        return report

    def _save(self) -> None:
        self._state.writer = self._writer.describe()
        self._spool.save_checkpoint(marshal.dumps(vars(self._state), records.FORMAT))

    def _write(self, calls: Sequence[Record]) -> None:
        """Writes how many events are missing before these calls, and the calls; if the disk fails, counts them as
        missing."""
        if self._failed_ms is not None and 0 <= self._clock.now_ms() - self._failed_ms < RETRY_MS:
            self._miss(_count(calls))
            return
        mark = self._numberer.number
        try:
            self._writer.open()
            mark = self._numberer.number
            if self._state.unreported:
                self._record_missing()
                mark = self._numberer.number
            if calls:
                self._writer.write(self._numberer.encode(calls))
            self._failed_ms, self._reason = None, ""
        except OSError as error:
            self._numberer.number = mark
            self._fail(_reason_of(error), _count(calls))
        except (TypeError, ValueError, LookupError) as error:  # A bug, of which each successor would die too.
            self._numberer.number = mark
            self._miss(_count(calls))
            self._note("error", "journal_call_unfit", call=", ".join({call[0] for call in calls}), reason=str(error))

    def _record_missing(self) -> None:
        count = self._state.unreported
        self._writer.write(self._numberer.one(EventName.DROPPED_EVENTS, self._clock.now_ms(), count=count))
        self._note("warning", "journal_events_dropped", count=count)
        self._state.unreported = 0

    def _fail(self, reason: str, lines: int) -> None:
        """Abandons the file after a failed write, and counts its lost events. Each reason is logged once until a write
        succeeds again."""
        self._failed_ms = self._clock.now_ms()
        self._miss(lines)
        self._writer.abandon()
        if reason != self._reason:
            self._reason = reason
            folder = str(self._rules.folder)
            self._note("error", "journal_write_failed", folder=folder, reason=reason, missing=self._state.unreported)

    def _miss(self, lines: int) -> None:
        self._state.unreported += lines
        self._lost += lines

    def _rotate(self) -> None:
        try:
            self._writer.close()
            self._writer.open()
            self._tidy()
            if self._pruned:
                self._writer.write(self._numberer.one(EventName.PRUNED, self._clock.now_ms(), count=self._pruned))
                self._pruned = 0
        except OSError as error:
            self._fail(_reason_of(error), 0)

    def _tidy(self, may_prune: bool = True) -> None:
        self._save()  # A finished file can't be cut back.
        files.finish_leftovers(self._rules.folder, self._spool.name)
        count, freed = files.prune(self._rules.folder, self._rules.disk_bytes_max) if may_prune else (0, 0)
        if count:
            self._pruned += count
            self._note("info", "journal_pruned", files=count, bytes=freed)

    def _note(self, level: str, event: str, **fields: object) -> None:
        self._notes.append((level, event, fields))


def _count(calls: Sequence[Record]) -> int:
    return sum(map(records.count_events, calls))


def _reason_of(error: OSError) -> str:
    return error.strerror or str(error)


def _leave_orphans(folder: Path, incarnation: str, orphans: Orphans) -> None:
    """Stores the orphans, if there are any. Raises OSError.

    Orphans are the intents that were open when their server ended. Another server of the folder adopts them.

    They wait in `.intents/INCARNATION.json`. A kill may hand them over twice, and they are then settled twice.
    """
    if orphans:
        part = folder / _ORPHANS_FOLDER / f"{incarnation}.part"
        part.parent.mkdir(mode=0o750, exist_ok=True)
        try:
            part.write_bytes(msgspec.json.encode(orphans))
            part.rename(part.with_suffix(".json"))
        finally:
            part.unlink(missing_ok=True)


def _adopt_orphans(folder: Path, keep: Callable[[Orphans], None]) -> None:
    """Gives the orphans of each file to `keep`, and then deletes the file. Those of a file that a power failure has
    damaged are left to the census. Raises OSError."""
    for path in (folder / _ORPHANS_FOLDER).glob("*.json"):
        with suppress(FileNotFoundError), path.open("rb") as file:
            if lock(file.fileno()) and os.fstat(file.fileno()).st_nlink:
                with suppress(ValueError, RecursionError):
                    keep(msgspec.json.decode(file.read(), type=Orphans))
                path.unlink()
