"""Ends the journals of servers that were killed together with their recorders, from the spools that they left."""

from __future__ import annotations

import random
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

from cqs.clock import Clock
from cqs.journal import files
from cqs.journal import spool as spools
from cqs.journal.options import JournalOptions
from cqs.journal.recorder import Recorder, read_checkpoint
from cqs.journal.spool import Spool

UNUSED_MS_MAX = 600_000
"""How long a spool is kept although its journal is not where it was."""


def recover(folder: Path, clock: Clock, dead_pid: int = 0) -> None:
    """Writes out and deletes the spools that dead processes of this folder have left. A spool that is damaged, or no
    longer fits the files, leaves them without an end. Waits for the recorder of the server `dead_pid`, if that still
    runs. Never raises."""
    with suppress(OSError):
        for name in spools.list_names() & files.list_incarnations(folder):
            try:
                if spool := spools.claim(name, dead_pid):
                    with closing(spool):
                        _write_out(spool, folder, clock)
            except (OSError, ValueError, TypeError):
                spools.delete(name)


def _write_out(spool: Spool, folder: Path, clock: Clock) -> None:
    recorder = Recorder(replace(_read_options(spool), folder=folder), clock, spool)
    try:
        recorder.resume()
        recorder.close(may_prune=False)
    finally:
        recorder.abandon()


def _read_options(spool: Spool) -> JournalOptions:
    return JournalOptions.unpacked(read_checkpoint(spool).options)


def delete_stale_spools(clock: Clock) -> None:
    """Frees the memory of this user's spools that no start will ask for, since their journal is gone. Never raises."""
    for name in spools.list_names():
        try:
            is_old = clock.now_ms() - spools.locate(name).stat().st_mtime * 1_000 > UNUSED_MS_MAX
            if is_old and (spool := spools.claim(name)):
                with closing(spool):
                    if name not in files.list_incarnations(_read_options(spool).folder):
                        spools.delete(name)
        except ValueError:
            spools.delete(name)
        except OSError:
            continue


def leave_unended(rules: JournalOptions, clock: Clock, rng: random.Random) -> None:
    """Marks a gap in an existing journal, for a server that starts with the journal off. It leaves a file without a
    closing line, from which readers see that events may be missing. Does nothing in a directory without a journal.
    Raises OSError."""
    if files.find_files(rules.folder):
        recover(rules.folder, clock)
        with closing(spools.create_unnamed(spools.draw_name(rng))) as spool:
            recorder = Recorder(rules, clock, spool)
            recorder.open(rng)
            recorder.abandon()
