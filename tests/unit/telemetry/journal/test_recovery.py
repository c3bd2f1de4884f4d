"""What a killed server leaves in its spool, and what the next start makes of it."""

import errno
import os
import shutil
import signal
import sys
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from cqs.events import EventName, Found, Write
from cqs.model.ids import texts_of
from cqs.service import visibility
from cqs.telemetry.audit.faults import CRASH, Fault, Redelivery
from cqs.telemetry.audit.intent import Intent
from cqs.telemetry.journal import spool
from cqs.telemetry.journal.files import find_files, finish_leftovers
from cqs.telemetry.journal.recovery import Watcher, delete_stale_spools, recover
from cqs.testing.clock import ManualClock
from cqs.util.clock import SystemClock
from tests.support.engine import make_bench
from tests.support.patching import replace_in
from tests.unit.telemetry.journal.bench import QUEUE, JournalBench
from tests.unit.telemetry.journal.recovering import (
    NAME,
    Server,
    check_recovered,
    check_whole,
    leave_killed,
    read,
)
from tests.unit.telemetry.journal.recovering import folder as folder


def test_the_next_start_completes_the_file_and_gets_the_open_intents(folder: Path) -> None:
    leave_killed(folder)
    assert (finish_leftovers(folder), spool.locate(NAME).stat().st_mode & 0o777) == (0, 0o600)
    with find_files(folder)[0].path.open("ab") as file:
        file.write(b'{"v":2,"half a line')

    recover(folder, ManualClock())

    check_recovered(folder)


def test_a_copy_of_the_folder_leaves_the_spool_to_the_original_which_may_move(folder: Path) -> None:
    leave_killed(folder)

    recover(shutil.copytree(folder, folder.with_name("copy")), ManualClock())
    recover(moved := folder.rename(folder.with_name("moved")), ManualClock())

    check_recovered(moved)


def test_a_folder_is_listed_only_when_a_spool_has_newly_died(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    server, listed = Server(folder), []
    own, other = Watcher(folder, server.clock), Watcher(folder.parent, server.clock)
    replace_in(
        monkeypatch, "cqs.telemetry.journal.files", "os.listdir", lambda path: listed.append(path) or os.listdir(path)
    )
    own.look()
    assert listed == []
    server.die()
    other.look()
    listed.clear()

    other.look()
    assert listed == []
    own.look()

    check_whole(folder)


def recover_until_killed(folder: Path, calls: int) -> bool:
    """Recovers in a child, which gets SIGKILL after this many calls that change a file. Returns whether it did."""
    if pid := os.fork():
        return os.WIFSIGNALED(os.waitpid(pid, 0)[1])
    made, changes = count(), {"open", "write", "pwrite", "truncate", "rename", "unlink"}

    def watch(_, event, function) -> None:
        if event == "c_return" and function.__name__ in changes and next(made) == calls:
            os.kill(os.getpid(), signal.SIGKILL)

    try:
        sys.setprofile(watch)
        recover(folder, ManualClock())
    finally:
        os._exit(0)


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("file_bytes_max", [1, 1_000_000])
def test_a_kill_at_any_point_of_a_recovery_changes_nothing(folder: Path, file_bytes_max: int) -> None:
    for calls in range(500):
        leave_killed(folder, file_bytes_max=file_bytes_max)
        if not recover_until_killed(folder, calls):
            break
        recover(folder, ManualClock())
        check_recovered(folder)
        assert not list(folder.rglob("*.part"))
        shutil.rmtree(folder)
    assert 20 < calls < 499


def test_orphans_pass_from_start_to_start_until_they_are_settled(folder: Path) -> None:
    first = JournalBench(folder, seed=1).journal
    first.begin([Intent(Write.POP, QUEUE, [1], 5)])
    first.kill()
    JournalBench(folder, seed=2).journal.finish()
    third = JournalBench(folder, seed=3).journal

    [orphans] = third.take_orphans()
    third.record_intent(orphans[0], Found.ABSENT)
    third.end(orphans)
    third.finish()

    assert third.take_orphans() == JournalBench(folder, seed=4).journal.take_orphans() == []
    assert sorted(line.outcome for line in read(folder, "doubtful")) == ["", "absent"]


def test_intents_and_missing_messages_are_sampled_like_events(folder: Path) -> None:
    journal, addresses = JournalBench(folder, sample_every=3).journal, list(range(1, 20))
    journal.begin([Intent(Write.ADD, QUEUE, addresses, 5, message_ids=texts_of(addresses))])
    journal.record_missing(QUEUE, addresses)
    journal.kill()

    chosen = texts_of(journal.sample(addresses))
    assert [(line.address, line.message_id) for line in read(folder, "doubtful")] == [(one, one) for one in chosen]
    assert read(folder, "alive")[0].missing.split() == chosen


def test_records_go_round_the_ring_and_a_living_server_is_left_alone(folder: Path) -> None:
    server = Server(folder)
    for address in range(1, 200):
        server.journal.deleted(QUEUE, [address])
        if address % 7 == 0:
            server.flush()
            recover(folder, server.clock)
    assert server.spool.head > 5 * server.spool.size
    server.die()

    recover(folder, server.clock)

    check_whole(folder)
    assert [line.address for line in read(folder, "deleted")] == texts_of(range(1, 200))


@pytest.mark.parametrize("buffer_bytes_max", [0, 1_000_000])
def test_a_kill_while_the_ring_is_full_leaves_a_gap_from_its_last_record(folder: Path, buffer_bytes_max: int) -> None:
    server = Server(folder, buffer_bytes_max=buffer_bytes_max)
    server.journal.begin([Intent(Write.ADD, QUEUE, [1], 5)])
    for address in range(50):
        server.journal.deleted(QUEUE, [address])
        server.clock.advance_ms(1)
        server.journal.beat()
    server.die()

    recover(folder, server.clock)

    last = read(folder)[-1]
    assert (last.event, last.at_ms) == (EventName.DOUBTFUL, read(folder, "deleted")[-1].at_ms)


def test_an_intent_ends_although_events_are_dropped(folder: Path) -> None:
    server = Server(folder, buffer_bytes_max=0)
    server.journal.begin(intents := [Intent(Write.ADD, QUEUE, [1], 5)])
    server.journal.deleted(QUEUE, range(900))
    server.journal.end(intents)
    server.flush()
    server.recorder.close()

    assert [line.event for line in read(folder)] == ["opened", "dropped_events", "alive", "closed"]


def overwrite_ring(_: Path) -> None:
    with spool.locate(NAME).open("r+b") as file:
        file.seek(4_096)
        file.write(bytes(2_000))


ACCIDENTS = {
    "reboot": lambda _: spool.delete(NAME),
    "finished by an older release": lambda folder: finish_leftovers(folder, NAME),
    "empty spool": lambda _: os.truncate(spool.locate(NAME), 0),
    "no checkpoint": lambda _: os.truncate(spool.locate(NAME), 6_096),
    "damaged ring": overwrite_ring,
}


@pytest.mark.parametrize("accident", ACCIDENTS)
def test_a_file_that_can_not_be_completed_gets_no_closing_line(folder: Path, accident: str) -> None:
    leave_killed(folder)
    ACCIDENTS[accident](folder)

    recover(folder, ManualClock())

    assert ([line.event for line in read(folder)], spool.list_names()) == (["opened", "deleted"], set())


def test_a_recorder_that_can_not_resume_begins_another_incarnation(folder: Path) -> None:
    server = Server(folder)
    server.journal.deleted(QUEUE, [1])
    server.flush()
    server.recorder.abandon()
    finish_leftovers(folder, NAME)
    server.clock.advance_ms(1)
    server.journal.deleted(QUEUE, [2])

    server.start_recorder()
    server.flush()

    assert [(line.number, line.predecessor) for line in read(folder)] == [(1, ""), (2, ""), (1, NAME), (2, "")]


def test_a_record_that_can_not_be_written_is_counted_and_passed(folder: Path) -> None:
    journal = JournalBench(folder).journal
    journal.revealed(QUEUE, 1j)
    journal.finish()

    assert [line.event for line in read(folder)] == ["opened", "dropped_events", "closed"]


def test_an_old_spool_is_deleted_only_when_its_journal_is_gone(folder: Path) -> None:
    leave_killed(folder)
    os.utime(spool.locate(NAME), (0, 0))
    delete_stale_spools(SystemClock())
    assert spool.list_names() == {NAME}

    shutil.rmtree(folder)
    delete_stale_spools(SystemClock())

    assert spool.list_names() == set()


def test_shared_memory_that_is_nearly_full_is_left_to_others(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    replace_in(
        monkeypatch, "cqs.telemetry.journal.spool", "os.statvfs", lambda _: SimpleNamespace(f_bavail=1, f_frsize=4_096)
    )

    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        spool.create(NAME)

    assert spool.list_names() == set()


@pytest.mark.parametrize(
    ("previous", "previous_s", "at_s", "is_allowed"),
    [
        ("received", 99, 110, True),
        ("received", 90, 110, False),
        ("received", 80, 90, False),
        ("received", 110, 120, False),
        ("deleted", 99, 110, False),
    ],
)
def test_a_crash_explains_only_a_standard_lease_that_may_not_be_stored(previous, previous_s, at_s, is_allowed) -> None:
    crash = Fault(kind=CRASH, from_ms=100_000, until_ms=100_000, shards=None)

    assert crash.allows(Redelivery(7, 0, False, at_s * 1_000, previous_s * 1_000, previous)) is is_allowed
    assert not crash.allows(Redelivery(7, 0, True, at_s * 1_000, previous_s * 1_000, previous))


async def test_a_kill_during_a_change_of_visibility_ends_that_lease_alone(folder: Path, monkeypatch) -> None:
    server = Server(folder)
    bench = await make_bench(clock=server.clock, intent_log=server.journal)
    queue = await bench.create("orders")
    await bench.send(queue, "a", "b")
    finished, cut_short = await bench.receive(queue)
    await visibility.change(bench.engine, queue, finished.handle, 60_000)

    async def die(*_):
        server.journal.buffer.spool = None
        server.die()

    monkeypatch.setattr(bench.engine.coherence.lease_path, "store_leases", die)
    await visibility.change(bench.engine, queue, cut_short.handle, 0)
    recover(folder, server.clock)

    successor = JournalBench(folder).journal
    assert successor.take_orphans() == []
    successor.finish()
    [line] = read(folder, "hidden")
    assert (line.address, line.hidden_until_ms) == (cut_short.message.message_id, server.clock.now_ms())
    assert line.receive_number == cut_short.received.receive_number
