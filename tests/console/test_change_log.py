"""The change log: it has every attempt with its outcome, is durable, searchable and bounded, and can be downloaded."""

import asyncio
import csv
import io
import json
import os
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from cqs.admin.state.pending import PendingChanges
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.identity import Role
from cqs.model.queue import QueueName
from cqs.service import queues
from cqs.telemetry.changes import log as change_log
from cqs.telemetry.changes.log import ChangeLog, ChangeQuery, ChangeRecord
from cqs.telemetry.changes.notes import collect
from tests.console.desk import Desk, make_desk
from tests.console.hostile import TEXTS
from tests.console.message_helpers import ORDERS, there
from tests.console.notices import finish, list_notices
from tests.support.engine import ACCOUNT, make_bench
from tests.support.patching import replace_in

pytestmark = pytest.mark.slow

OTHER = "111122223333"


def line(number: int, **more: str) -> ChangeRecord:
    return ChangeRecord(**({"at_ms": number, "who": "alice", "action": "Test"} | more))  # type: ignore[arg-type]


def files_of(folder: Path) -> list[Path]:
    return list(folder.glob("*.jsonl"))


async def test_what_was_done_and_what_failed_is_written_down(desk: Desk) -> None:
    await desk.bench.create("orders")
    await desk.get("/queues")
    await desk.post("/queues/purge", chosen="orders", typed="orders")
    await desk.post("/queues/purge", chosen="orders", typed="order")
    await desk.post(f"/q/{ACCOUNT}/orders/policy", policy="{")

    page = await desk.get("/changes")

    assert page.words.count("PurgeQueue") == 1, "what was only typed wrongly is no change"
    assert "SetQueuePolicy" in page.words
    assert "failed" in page.words


async def test_the_console_records_what_changed_as_the_api_does(desk: Desk) -> None:
    await desk.post("/users/add", {"name": "ann", "role": "operator"})
    await desk.post("/users/ann/enabled")
    await desk.bench.create("orders")
    await desk.post(f"{ORDERS}/policy/add", label="all", accounts=OTHER, actions="*")

    queue = desk.bench.engine.registry.find(QueueName(ACCOUNT, "orders"))
    lines, _ = await desk.console.change_log.find(ChangeQuery(), 10)
    assert [(one.via, one.target, one.detail) for one in lines[::-1]] == [
        ("console", "ann", f"created, account={ACCOUNT}, role=operator"),
        ("console", "ann", "disabled"),
        ("console", queue.arn, f"Policy={queue.settings.policy}"),
    ]


async def test_concurrent_lines_share_a_write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log, all_added, write = ChangeLog(tmp_path), threading.Event(), change_log._append
    append = Mock(side_effect=lambda *arguments: all_added.wait(10) and write(*arguments))
    monkeypatch.setattr(change_log, "_append", append)

    adding = asyncio.gather(*(log.add(line(number)) for number in range(50)))
    asyncio.get_running_loop().call_soon(all_added.set)
    await adding

    assert (append.call_count, len((await log.find(ChangeQuery(), 100))[0])) == (2, 50)


async def test_the_log_survives_a_restart(desk: Desk) -> None:
    await desk.console.change_log.add(line(1))

    again = ChangeLog(Path(desk.console.change_log.where))

    assert [one.at_ms for one in (await again.find(ChangeQuery(), 10))[0]] == [1]


async def test_lines_are_found_by_text_person_action_and_result(tmp_path: Path) -> None:
    log = ChangeLog(tmp_path)
    await log.add(line(1, who="alice", action="CreateQueue", target="orders"))
    await log.add(line(2, who="bob", action="PurgeQueue", target="orders", error="too soon"))
    await log.add(line(3, who="bob", action="CreateQueue", target="mails", detail="DelaySeconds=5"))

    async def found(**question: object) -> list[int]:
        lines, _ = await log.find(ChangeQuery(**question), 10)  # type: ignore[arg-type]
        return [one.at_ms for one in lines]

    assert await found() == [3, 2, 1]
    assert await found(text="ORDERS bob") == [2]
    assert await found(who="bob", action="CreateQueue") == [3]
    assert await found(is_failed_only=True) == [2]
    assert await found(skip=1) == [2, 1]
    assert await found(text="delayseconds") == [3]


async def test_older_lines_are_reached_page_by_page(desk: Desk) -> None:
    for number in range(1, 151):
        await desk.console.change_log.add(line(number))

    first = await desk.get("/changes")
    path = first.text.partition('class="pager"><a class="button small" href="')[2].partition('"')[0]
    second = await desk.get(path.replace("&amp;", "&").removeprefix("/ADMIN"))

    assert first.text.count("data-row") == 100
    assert second.text.count("data-row") == 50


async def test_lines_of_one_moment_are_all_reached(desk: Desk) -> None:
    await desk.console.change_log.add(*(line(1, target=f"t{number}") for number in range(150)))

    first = await desk.get("/changes")
    path = first.text.partition('class="pager"><a class="button small" href="')[2].partition('"')[0]
    second = await desk.get(path.replace("&amp;", "&").removeprefix("/ADMIN"))

    assert {f"t{number}" for number in range(150)} <= set((first.words + second.words).split())


async def test_what_concerns_an_account_is_counted_without_what_does_not(desk: Desk) -> None:
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("far", Role.ADMINISTRATOR, OTHER)
    await desk.log_in("far")
    await desk.console.change_log.add(line(1, account=OTHER, target="long-ago"))
    await desk.console.change_log.add(*(line(2, account=ACCOUNT) for _ in range(200)))

    page = await desk.get("/changes")

    assert "long-ago" in page.words
    assert 'class="pager"' not in page.text


async def test_the_files_are_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "FILE_BYTES_MAX", 500)
    log = ChangeLog(tmp_path)
    for number in range(200):
        await log.add(line(number))

    files = files_of(tmp_path)
    lines, _ = await log.find(ChangeQuery(), 1_000)

    assert len(files) == change_log.FILES_MAX
    assert sum(path.stat().st_size for path in files) <= 500 * change_log.FILES_MAX
    assert [one.at_ms for one in lines] == list(range(199, 199 - len(lines), -1))
    assert all(path.stat().st_mode & 0o077 == 0 for path in files)


async def test_a_full_disk_does_not_keep_an_administrator_from_making_room(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    log = ChangeLog(tmp_path / "file" / "console")

    await log.add(line(1))

    assert log.trouble.startswith("The last change is missing from the change log")


@pytest.mark.parametrize(
    "damage", [b'{"at_ms": 2, "who"\n\xff\xfe\n', b'{"at_ms": 2, "who"'], ids=["damaged", "broken off"]
)
async def test_a_line_that_is_damaged_or_broke_off_takes_no_other_with_it(tmp_path: Path, damage: bytes) -> None:
    log = ChangeLog(tmp_path)
    await log.add(line(1))
    with (tmp_path / "actions.jsonl").open("ab") as file:
        file.write(damage)
    await log.add(line(3))

    assert [one.at_ms for one in (await log.find(ChangeQuery(), 10))[0]] == [3, 1]


async def test_a_line_for_which_the_disk_has_no_room_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    log = ChangeLog(tmp_path)
    write = os.write
    replace_in(
        monkeypatch,
        "cqs.telemetry.changes.log",
        "os.write",
        lambda descriptor, content: write(descriptor, content[:10]),
    )
    await log.add(line(1))

    assert "change_not_written" in capsys.readouterr().out


async def test_many_lines_at_once_turn_the_file_as_one_by_one_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change_log, "FILE_BYTES_MAX", 500)
    log = ChangeLog(tmp_path)
    await log.add(*(line(number) for number in range(30)))

    assert [one.at_ms for one in (await log.find(ChangeQuery(), 100))[0]] == list(range(29, -1, -1))
    assert all(path.stat().st_size <= 500 for path in files_of(tmp_path))


async def test_workers_that_turn_the_file_at_the_same_time_lose_no_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change_log, "FILE_BYTES_MAX", 200)
    monkeypatch.setattr(change_log, "FILES_MAX", 100)
    workers = [ChangeLog(tmp_path) for _ in range(4)]

    async def work(place: int) -> None:
        for number in range(place, 160, len(workers)):
            await workers[place].add(line(number))

    await asyncio.gather(*map(work, range(len(workers))))
    lines, _ = await workers[0].find(ChangeQuery(), 1_000)

    assert sorted(one.at_ms for one in lines) == list(range(160))
    assert len(files_of(tmp_path)) < change_log.FILES_MAX


async def test_without_a_folder_the_last_lines_are_kept_in_memory() -> None:
    log = ChangeLog()
    for number in range(change_log.LINES_MAX + 5):
        await log.add(line(number))

    lines, is_more = await log.find(ChangeQuery(), 3)

    assert [one.at_ms for one in lines] == [change_log.LINES_MAX + 4 - place for place in range(3)]
    assert is_more


async def test_a_line_is_cut_to_a_bearable_length(tmp_path: Path) -> None:
    log = ChangeLog(tmp_path)
    await log.add(line(1, detail="x" * 100_000))

    detail = (await log.find(ChangeQuery(), 1))[0][0].detail
    assert (len(detail), detail[-1]) == (change_log.TEXT_MAX, "…")


async def test_the_log_is_taken_away_without_formulas(desk: Desk) -> None:
    for number, text in enumerate(TEXTS):
        await desk.console.change_log.add(line(number + 1, who=text, detail=text, account=ACCOUNT))

    table = await desk.get("/changes.csv")
    lines = await desk.get("/changes.jsonl")

    rows = list(csv.reader(io.StringIO(table.raw.decode("utf-8-sig"))))[1:]
    assert len(rows) == len(TEXTS)
    assert not [cell for row in rows for cell in row if cell.startswith(("=", "+", "-", "@", "\t", "\r", "\n"))]
    assert [json.loads(one)["who"] for one in lines.raw.splitlines()] == list(TEXTS)


async def test_administrators_of_one_account_see_what_was_done_in_it(desk: Desk) -> None:
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("far", Role.ADMINISTRATOR, "111122223333")
    await desk.log_in("root")
    await desk.get("/")
    await desk.post("/users/add", {"name": "zacharias", "role": "operator"})

    await desk.log_in("far")

    for path in ("/changes", "/changes.csv", "/changes.jsonl"):
        assert "zacharias" not in (await desk.get(path)).text


async def test_an_administrator_of_an_account_sees_what_others_did_to_its_queues(desk: Desk) -> None:
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("theirs", Role.ADMINISTRATOR, OTHER)
    for account in (OTHER, ACCOUNT):
        await queues.create(desk.bench.engine, QueueName(account, "orders"), {}, {})
    await desk.log_in("root")
    for account in (OTHER, ACCOUNT):
        await desk.post("/queues/purge", chosen="orders", typed="orders", account=account)
        await desk.post(f"/q/{account}/orders/policy/add", label="all", accounts=OTHER, actions="*")
    await desk.post("/log-out")
    await desk.log_in("theirs")

    seen = (await desk.get("/changes.csv")).text

    assert seen.count(f"arn:aws:sqs:us-east-1:{OTHER}:orders,") == 2
    assert f":{ACCOUNT}:orders" not in seen


@pytest.fixture
def over() -> asyncio.Event:
    """An event; when it is set, the time to undo is over."""
    return asyncio.Event()


@pytest.fixture
async def patient(over: asyncio.Event, tmp_path: Path) -> AsyncIterator[Desk]:
    """A console with a grace period, and the queues `orders` and `mails`."""
    bench = await make_bench()

    async def pause(_: float) -> None:
        await over.wait()

    desk = await make_desk(bench=bench, pending_changes=PendingChanges(bench.clock, pause=pause), folder=tmp_path)
    for name in ("orders", "mails"):
        await bench.create(name)
    yield desk
    await desk.client.close()


def arn(name: str) -> str:
    return f"arn:aws:sqs:us-east-1:{ACCOUNT}:{name}"


async def told(desk: Desk, action: str) -> list[ChangeRecord]:
    """Returns the log's lines, oldest first."""
    lines, _ = await desk.console.change_log.find(ChangeQuery(action=action), 1_000)
    return lines[::-1]


async def test_what_is_done_later_is_written_when_asked_for_and_when_done(patient: Desk, over: asyncio.Event) -> None:
    await patient.post("/queues/delete", {"chosen": ["orders", "mails"]}, typed="delete 2 queues")
    asked = [(line.target, line.detail) for line in await told(patient, "DeleteQueue")]
    over.set()
    await finish(patient)

    assert asked == [(arn(name), "to be deleted in 10 seconds") for name in ("orders", "mails")]
    done = [(line.target, line.detail, line.error) for line in (await told(patient, "DeleteQueue"))[2:]]
    assert done == [(arn(name), "deleted", "") for name in ("orders", "mails")]


@pytest.mark.parametrize(
    ("names", "told"),
    [
        (["a"], "a will be purged"),
        (["a", "b"], "a and b will be purged"),
        (["a", "b", "c"], "a, b and c will be purged"),
        (["a", "b", "c", "d"], "a, b, c and 1 more queue will be purged"),
        (["a", "b", "c", "d", "e"], "a, b, c and 2 more queues will be purged"),
    ],
)
async def test_what_waits_is_named(patient: Desk, names: list[str], told: str) -> None:
    for name in names:
        await patient.bench.create(name)
    typed = names[0] if len(names) == 1 else f"purge {len(names)} queues"

    await patient.post("/queues/purge", {"chosen": names}, typed=typed)

    assert [one.text for one in list_notices(patient)] == [told]


async def test_what_fails_later_is_written_for_each_queue(patient: Desk, over: asyncio.Event) -> None:
    await patient.post("/queues/purge", {"chosen": ["orders", "mails"]}, typed="purge 2 queues")
    engine = patient.bench.engine
    await queues.delete(engine, engine.registry.find(QueueName(ACCOUNT, "mails")))
    over.set()
    await finish(patient)

    orders, mails = (await told(patient, "PurgeQueue"))[2:]
    assert (orders.target, orders.error) == (arn("orders"), "")
    assert mails.target == arn("mails")
    assert "does not exist" in mails.error


async def test_a_change_that_breaks_is_written_as_failed(
    patient: Desk, over: asyncio.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    await patient.post("/queues/purge", chosen="orders", typed="orders")

    async def broken() -> None:
        raise StoreUnavailable("the store is away")

    monkeypatch.setattr(patient.accounts, "identities", broken)
    monkeypatch.setattr(type(patient.bench.store), "save", lambda *_: broken())
    over.set()
    await finish(patient)

    assert [line.error for line in await told(patient, "PurgeQueue")] == ["", "the store is away"]


async def test_what_is_called_off_is_written_with_its_name(patient: Desk) -> None:
    await patient.post("/queues/purge", chosen="orders", typed="orders")
    (pending,) = list_notices(patient)
    await patient.post(f"/undo/{pending.number}")

    (line,) = await told(patient, "Undo")
    assert (line.target, line.detail) == (
        arn("orders"),
        "Cancelled: nothing was done. (orders will be purged)",
    )


async def test_each_queue_of_a_cancelled_deletion_has_its_outcome(patient: Desk) -> None:
    names = [(await patient.bench.create(f"q{place}")).name for place in range(5)]
    await patient.post("/queues/delete", {"chosen": names}, typed="delete 5 queues")
    await patient.post("/undo/1")

    cancelled = [(line.target, line.detail) for line in (await told(patient, "DeleteQueue"))[5:]]
    assert cancelled == [(arn(name), "not deleted, cancelled by local") for name in names]
    assert f"{arn('q3')} not deleted, cancelled by local" in (await patient.get("/changes?q=q3")).words


@pytest.mark.parametrize(("verb", "do"), [("purge", queues.purge), ("delete", queues.delete)])
async def test_the_console_writes_an_outcome_as_the_api_does(patient: Desk, over: asyncio.Event, verb, do) -> None:
    engine = patient.bench.engine
    with collect() as noted:
        await do(engine, engine.registry.find(QueueName(ACCOUNT, "mails")))
    await patient.post(f"/queues/{verb}", chosen="orders", typed="orders")
    over.set()
    await finish(patient)

    line = (await told(patient, f"{verb.title()}Queue"))[-1]
    assert [(line.target.replace("orders", "mails"), line.detail, line.error)] == noted


async def test_a_refused_change_names_its_queue_as_the_api_does(patient: Desk) -> None:
    await patient.post(f"{ORDERS}/policy/remove", label="missing")

    assert [line.target for line in await told(patient, "RemovePermission")] == [arn("orders")]


@pytest.mark.parametrize("kind", ["csv", "jsonl"])
async def test_an_older_page_offers_all_changes_for_download(patient: Desk, kind: str) -> None:
    for name in ("first", "second"):
        await patient.post("/queues/create", name=name)

    assert f'href="/ADMIN/changes.{kind}?q=created"' in (await patient.get("/changes?q=created&skip=1")).text
    assert "partial" not in (await patient.get(f"/changes.{kind}?q=created")).headers["Content-Disposition"]
    assert "partial" in (await patient.get(f"/changes.{kind}?q=created&skip=1")).headers["Content-Disposition"]


async def test_what_a_server_that_ends_has_not_done_is_written(patient: Desk) -> None:
    await patient.post("/queues/purge", chosen="orders", typed="orders")

    await patient.console.pending_changes.end()

    assert [line.error for line in await told(patient, "PurgeQueue")] == ["", "The server stopped before it was done."]


async def test_every_message_that_was_deleted_is_named(patient: Desk, over: asyncio.Event) -> None:
    queue = patient.bench.engine.registry.find(QueueName(ACCOUNT, "orders"))
    for _ in range(10):
        await patient.bench.send(queue, *[str(number) for number in range(10)])
    chosen = [one.message.message_id for one in await there(patient, queue)]
    await patient.post(f"{ORDERS}/messages/chosen", {"do": "delete", "chosen": chosen})
    over.set()
    await finish(patient)

    lines = await told(patient, "ChangeMessages")
    for part in (lines[: len(lines) // 2], lines[len(lines) // 2 :]):
        assert {one for one in chosen if any(one in line.detail for line in part)} == set(chosen)


async def test_a_list_that_was_sent_in_part_is_told_and_not_sent_twice(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    lines = [f"m{number}" for number in range(25)]
    desk.bench.store.fail("append", StoreUnavailable("disk full"), after=1)
    await desk.get("/queues")

    page = await desk.post(f"{ORDERS}/send", {"lines": "\n".join(lines)})

    assert "10 of 25 were sent" in page.words
    assert "disk full" in page.words
    assert [line.error for line in await told(desk, "SendMessage")] == [
        "10 of 25 were sent. The form now holds only the 15 other lines. disk full"
    ]
    left = page.text.partition('name="lines"')[2].partition(">")[2].partition("</textarea>")[0]
    await desk.post(f"{ORDERS}/send", {"lines": left})
    assert sorted(one.message.body for one in await there(desk, queue)) == sorted(lines)


async def test_a_list_of_which_nothing_was_sent_says_only_why(desk: Desk) -> None:
    await desk.bench.create("orders")
    desk.bench.store.fail("append", OutcomeUnknown("no answer"))
    await desk.get("/queues")

    page = await desk.post(f"{ORDERS}/send", {"lines": "a\nb"})

    assert "no answer" in page.words
    assert "were sent" not in page.words
