"""What a killed server leaves in its spool, and what the next start makes of it."""

from __future__ import annotations

import errno
import os
import random
import shutil
import signal
import sys
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from zlib import crc32

import pytest
from msgspec.structs import replace

from cqs.audit.faults import CRASH, Fault, Redelivery, decode_faults
from cqs.audit.intent import Intent
from cqs.clock import SystemClock
from cqs.events import EventName, Found, Line, Write
from cqs.ids import texts_of
from cqs.journal import spool
from cqs.journal.files import find_files, finish_leftovers
from cqs.journal.journal import Journal
from cqs.journal.options import JournalOptions
from cqs.journal.reader import text_of_file
from cqs.journal.recorder import Recorder
from cqs.journal.recovery import Watcher, delete_stale_spools, recover
from cqs.message import Message
from cqs.receipt import Receipt
from cqs.service import visibility
from cqs.testing.clock import ManualClock
from tests.support.engine import make_bench
from tests.support.patching import replace_in
from tests.unit.journal.bench import QUEUE, JournalBench, lines_of
from tests.unit.journal.test_journal import receive_of

NAME = "0123456789abc"
DEAD_LETTERS = replace(QUEUE, name="dead", uid=8, shard=2)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "shm").mkdir()
    monkeypatch.setattr(spool, "FOLDER", tmp_path / "shm")
    monkeypatch.setattr(spool, "RING_BYTES_MIN", 1_000)
    monkeypatch.setattr(spool, "RING_BYTES_MAX", 2_000)
    return tmp_path / "journal"


class Server:
    """A journal and its recorder on a named spool, in this process."""

    def __init__(self, folder: Path, **options) -> None:
        self.rules, self.clock = JournalOptions(folder, "api-1", **options), ManualClock()
        self.journal = Journal(self.rules, self.clock)
        self.spool = self.journal.buffer.spool = spool.create(NAME)
        self.start_recorder()

    def start_recorder(self) -> None:
        self.recorder = Recorder(self.rules, self.clock, self.spool)
        self.recorder.open(random.Random(1))

    def flush(self) -> None:
        self.journal.buffer.refill()
        self.recorder.record(self.spool.head)
        self.spool.tail = self.spool.head

    def die(self) -> None:
        self.recorder.abandon()
        self.spool.close()


def read(folder: Path, event: str = "") -> list[Line]:
    return [line for file in find_files(folder) for line in lines_of(file.path) if event in ("", line.event)]


def check_whole(folder: Path) -> None:
    lines = read(folder)
    assert [line.number for line in lines] == list(range(1, len(lines) + 1))
    assert (lines[-1].is_recovered, lines[-1].is_last, spool.list_names()) == (True, False, set())
    assert [fault.kind for line in lines for fault in decode_faults(line.faults)] == [CRASH]
    for file in find_files(folder):
        *events, closed = lines_of(file.path)
        checksum = sum(map(crc32, text_of_file(file, 0).raw.splitlines()[:-1]))
        assert (file.is_finished, closed.count, closed.checksum) == (True, len(events), checksum)


def leave_killed(folder: Path, **options) -> None:
    """Leaves three deletes and three open intents, of which the recorder has seen one each, and other events."""
    server = Server(folder, **options)
    server.journal.begin([Intent(Write.ADD, DEAD_LETTERS, [9], 5, message_ids=["id"])])
    server.journal.begin(ended := [Intent(Write.DELETE, QUEUE, [1, 2, 3], 5)])
    server.journal.deleted(QUEUE, [1])
    server.flush()
    server.journal.deleted(QUEUE, [2, 3])
    server.journal.end(ended)
    message = Message(address=1 << 120, body="hello", sent_ms=4, group="g")
    server.journal.sent(QUEUE, [message])
    server.journal.received(QUEUE, [receive_of(message)], is_from_store=False, receiver_id="r")
    server.journal.hidden(QUEUE, Receipt(message.address, QUEUE.uid, 3, 7), 99)
    server.journal.moved(QUEUE, DEAD_LETTERS, [(5, message)])
    server.journal.begin([Intent(Write.MOVE, QUEUE, [4], 6, DEAD_LETTERS, [9]), Intent(Write.PURGE, QUEUE, [], 7)])
    server.die()


def check_recovered(folder: Path) -> None:
    check_whole(folder)
    assert [line.address for line in read(folder, "deleted")] == texts_of([1, 2, 3])
    (add, move), [purge] = read(folder, "doubtful"), read(folder, "queue_doubtful")
    assert [(one.intent, one.begun_ms) for one in (add, move, purge)] == [("add", 5), ("move", 6), ("purge", 7)]
    assert (add.message_id, add.to_address, move.to_address, move.to_shard) == ("id", "", add.address, 2)
    check_orphans(folder)


def check_orphans(folder: Path) -> None:
    successor = JournalBench(folder).journal
    [add], [move, purge] = successor.take_orphans()
    assert (add.queue.storage_id, add.addresses, add.message_ids) == (DEAD_LETTERS.storage_id, [9], ["id"])
    assert (move.target.uid, move.to_addresses, purge.write) == (8, [9], Write.PURGE)
    successor.finish()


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
    replace_in(monkeypatch, "cqs.journal.files", "os.listdir", lambda path: listed.append(path) or os.listdir(path))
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
    """Recovers in a child, which gets SIGKILL after so many calls that change a file. Returns whether it did."""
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
    replace_in(monkeypatch, "cqs.journal.spool", "os.statvfs", lambda _: SimpleNamespace(f_bavail=1, f_frsize=4_096))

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
