"""A message's events in the event journal are found in open and finished files, even if the message is gone."""

import asyncio
import gzip
import threading
from pathlib import Path

import pytest

from cqs.admin.console import About
from cqs.admin.state import journal_search
from cqs.admin.state.history import History
from cqs.admin.state.journal_search import WAITING_MAX, JournalSearches, search
from cqs.errors import ServiceUnavailable
from cqs.events import VERSION, EventName, Line
from cqs.telemetry.journal.files import build_name
from cqs.telemetry.journal.lines import encode_line
from tests.console.desk import make_desk
from tests.support.engine import ACCOUNT
from tests.unit.telemetry.journal.bench import QUEUE, JournalBench
from tests.unit.telemetry.journal.publishing import Publishing, arn_of

pytestmark = pytest.mark.slow

MESSAGE = "6887e835-a400-8000-8000-417ff82c5523"
OTHER = "6887e835-a480-8000-8000-417ff82c5523"


def write(
    folder: Path, file: int, *events: tuple[EventName, str], is_finished: bool = False, account: str = ACCOUNT
) -> None:
    """Writes a journal file with these events."""
    lines = b"".join(
        encode_line(
            Line(v=VERSION, node="n1", incarnation="a", number=number, event=event, at_ms=file * 1_000 + number,
                 account=account, queue="orders", address=address)
        )
        + b"\n"
        for number, (event, address) in enumerate(events)
    )  # fmt: skip
    path = folder / build_name("n1", "0123456789abc", 1_790_000_000_000, file)
    if is_finished:
        path.with_suffix(".gz").write_bytes(gzip.compress(lines))
    else:
        path.write_bytes(lines)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    write(tmp_path, 1, (EventName.SENT, MESSAGE), (EventName.SENT, OTHER), is_finished=True)
    write(tmp_path, 2, (EventName.RECEIVED, MESSAGE), (EventName.DELETED, MESSAGE))
    return tmp_path


def test_events_of_one_message_are_found_in_order(folder: Path) -> None:
    found = search(folder, {MESSAGE}, ACCOUNT)

    assert [line.event for line in found.lines] == [EventName.SENT, EventName.RECEIVED, EventName.DELETED]
    assert (found.files, found.is_whole) == (2, True)


def test_a_damaged_file_hides_no_other(folder: Path) -> None:
    (folder / build_name("n1", "0123456789abc", 1_790_000_000_000, 3)).with_suffix(".gz").write_bytes(
        b"\x1f\x8bnot gzip"
    )
    (folder / build_name("n1", "0123456789abc", 1_790_000_000_000, 4)).write_bytes(MESSAGE.encode() + b"\n\xff\n")

    found = search(folder, {MESSAGE}, ACCOUNT)

    assert (len(found.lines), found.is_whole) == (3, False)


def test_others_of_the_same_line_are_not_found(tmp_path: Path) -> None:
    bench = JournalBench(tmp_path)
    one, _ = bench.send("one", "other")
    bench.journal.moved(QUEUE, QUEUE, [(one.address, bench.message()), (9, bench.message())])
    bench.flush()

    found = search(tmp_path, {one.message_id}, QUEUE.account).lines

    assert [(line.event, line.address) for line in found] == [
        (EventName.SENT, one.message_id),
        (EventName.MOVED, one.message_id),
    ]
    assert search(tmp_path, {found[1].to_address}, QUEUE.account).lines == found


def test_a_search_is_bounded(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal_search, "EVENTS_MAX", 2)

    found = search(folder, {MESSAGE}, ACCOUNT)

    assert len(found.lines) == 2
    assert not found.is_whole


def test_so_many_bytes_are_read_and_no_more(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal_search, "BYTES_MAX", 100)

    found = search(folder, {MESSAGE}, ACCOUNT)

    assert found.files == 1
    assert not found.is_whole


def test_without_a_folder_nothing_is_found(tmp_path: Path) -> None:
    assert search(tmp_path / "none", {MESSAGE}, ACCOUNT).lines == []


async def test_what_happened_in_another_account_is_nobodys_business(folder: Path) -> None:
    write(folder, 3, (EventName.RECEIVED, OTHER), account="111122223333")
    desk = await make_desk(about=About(journal=folder))
    await desk.bench.create("orders")

    page = await desk.get(f"/q/{ACCOUNT}/orders/messages/{OTHER}/journal", HX_Request="true")

    await desk.client.close()
    assert page.words.startswith("Sent ")
    assert "Received" not in page.words


async def test_the_page_shows_what_the_journal_has_of_a_message_that_is_gone(folder: Path) -> None:
    desk = await make_desk(about=About(journal=folder))
    await desk.bench.create("orders")

    page = await desk.get(f"/q/{ACCOUNT}/orders/messages/{MESSAGE}/journal", HX_Request="true")
    nonsense = await desk.get(f"/q/{ACCOUNT}/orders/messages/nonsense/journal", HX_Request="true")

    whole = await desk.get(f"/q/{ACCOUNT}/orders/messages/{MESSAGE}/journal")

    await desk.client.close()
    assert "In the event journal Sent " in whole.words
    assert whole.text.count("<h1>") == 1
    assert page.words.startswith("Sent ")
    assert "Deleted" in page.words
    assert "This node’s journal folder was searched: 2 files." in page.words
    assert "this is not a message ID" in nonsense.words


async def test_a_publish_is_found_by_its_id_and_by_that_of_a_copy(tmp_path: Path) -> None:
    run = await Publishing(tmp_path).start()
    await run.create("orders")
    await run.subscribe("news", "orders")
    await run.subscribe("news", "absent")
    published = await run.publish("news")
    (sent,) = [one for one in run.read("sent") if one.queue == "orders"]
    desk = await make_desk(about=About(journal=tmp_path))
    await desk.bench.create("orders")

    of_copy = await desk.get(f"/q/{ACCOUNT}/orders/messages/{sent.address}/journal", HX_Request="true")
    of_publish = await desk.get(f"/q/{ACCOUNT}/orders/messages/{published.message_id}/journal", HX_Request="true")

    await desk.client.close()
    delivered = f"delivered: publish {published.message_id} to {arn_of('news', 'sns')}"
    assert delivered in of_copy.words
    assert delivered in of_publish.words
    assert (
        f"kept: publish {published.message_id} to {arn_of('news', 'sns')}, not taken by {arn_of('absent')}: "
        in of_publish.words
    )


async def test_the_journal_is_searched_once_at_a_time_and_few_wait(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A search uses a core for seconds: eight at once made a send twenty times slower."""
    run_concurrently: list[int] = []
    running: list[int] = []
    searches = JournalSearches()
    at_once, all_have_asked = WAITING_MAX + 1, threading.Event()

    def watched(*arguments: object) -> History:
        running.append(1)
        assert all_have_asked.wait(60)
        run_concurrently.append(len(running))
        running.pop()
        return History([], is_whole=True)

    monkeypatch.setattr(journal_search, "search", watched)
    asked = [asyncio.create_task(searches.search(folder, {MESSAGE}, ACCOUNT)) for _ in range(at_once + 3)]
    await asyncio.sleep(0)
    all_have_asked.set()
    answers = await asyncio.gather(*asked, return_exceptions=True)

    assert run_concurrently == [1] * at_once
    assert [isinstance(one, ServiceUnavailable) for one in answers] == [False] * at_once + [True] * 3
    assert (await searches.search(folder, {MESSAGE}, ACCOUNT)).is_whole
