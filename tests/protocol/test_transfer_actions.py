"""ExportMessages lists the store in bounded steps; ContinueImport stores a batch once."""

import asyncio
import json

import pytest

from cqs.auth.authorize import authorize_account, authorize_queue
from cqs.errors import AccessDenied, InvalidParameterValue, StoreUnavailable
from cqs.model import ids
from cqs.model.identity import Caller, Role
from cqs.model.message import Attribute
from cqs.service import export_messages
from cqs.service.message_rules import MessageInput
from cqs.service.topics.recovery import to_kept
from tests.protocol.extension_calls import STEP
from tests.protocol.extension_world import peeked, refused, told, world_with


async def list_pages(world, between=None, **members):
    pages, token = [], None
    while token != "":
        assert len(pages) < 100
        page = await told(world, "ExportMessages", NextToken=token, **members)
        pages.append([one["Body"] for one in page["Messages"]])
        token = page.get("NextToken", "")
        if between:
            await between()
    return pages


async def test_a_page_is_limited_in_count_and_bytes(monkeypatch):
    monkeypatch.setattr(export_messages, "COUNT_MAX", 3)
    monkeypatch.setattr(export_messages, "PAGE_BYTES_MAX", 4)
    world = await world_with("a", "b", "c", "large", "d", "e", "f")

    assert await list_pages(world) == [["a", "b", "c"], ["large"], ["d", "e"], ["f"]]


async def test_a_listing_ends_beside_a_faster_sender(monkeypatch):
    monkeypatch.setattr(export_messages, "COUNT_MAX", 1)
    world = await world_with("a", "b")

    async def send():
        world.bench.clock.advance_ms(60_000)
        await world.bench.send(world.standard, "new", "new")

    assert await list_pages(world, send) == [["a"], ["b"], []]


async def test_messages_from_before_the_clock_was_set_back_are_listed():
    world = await world_with("a")
    world.bench.clock.set_ms(world.bench.clock.now_ms() - 86_400_000)

    assert await list_pages(world) == [["a"]]


async def test_a_stretch_that_takes_too_long_to_scan_is_passed_in_parts(monkeypatch):
    world = await world_with("first")
    clock, scan = world.bench.clock, world.bench.store.scan
    slow = ids.first_at(clock.now_ms()), ids.first_at(clock.now_ms() + 3_600_000)
    clock.advance_ms(3_600_000)
    await world.bench.send(world.standard, "last")

    async def scan_slowly(queue, start, end):
        if min(end, slow[1]) - max(start, slow[0]) > ids.first_at(600_000):
            raise TimeoutError
        async for page in scan(queue, start, end):
            yield page

    monkeypatch.setattr(world.bench.store, "scan", scan_slowly)

    assert [body for page in await list_pages(world) for body in page] == ["first", "last"]


async def test_every_data_centre_is_asked_unless_the_caller_accepts_less():
    class Parted:
        def scan(self, *_):
            raise StoreUnavailable("dc2 does not answer.")

    world = await world_with("a")
    object.__setattr__(world.bench.engine.cluster, "global_store", Parted())

    assert "must answer in every data centre" in (await refused(world, "ExportMessages"))[1]
    page = await told(world, "ExportMessages", LocalOnly=True)
    assert (len(page["Messages"]), page["Partial"]) == (1, True)


@pytest.mark.parametrize(
    ("action", "members"),
    [
        *(("ExportMessages", {"NextToken": token}) for token in ("x", "0.1", "0.9.2.3", "0.1.2." + "f" * 31)),
        ("ExportMessages", {"SubscriptionArn": "arn"}),
        ("ExportMessages", {"Tenant": "of no pool"}),
        ("ContinueImport", STEP | {"SubscriptionArn": "arn"}),
        ("ContinueImport", STEP | {"OldCheckpoint": "1"}),
        ("ContinueImport", STEP | {"ImportId": "i" * 129}),
    ],
)
async def test_bad_requests_are_refused(action, members):
    world = await world_with()

    assert (await world.json(action, QueueUrl="orders", **members)).status == 400
    assert await peeked(world) == []


async def test_a_batch_is_stored_once_and_not_at_all_with_a_bad_entry():
    world = await world_with()

    bad = await told(world, "ContinueImport", **STEP | {"Entries": [{"MessageBody": "a"}, {"MessageBody": ""}]})
    answers = [await told(world, "ContinueImport", **STEP) for _ in range(2)]

    assert ("Checkpoint" in bad, bad["Failed"]["Id"]) == (False, "1")
    assert ([one["Checkpoint"] for one in answers], await peeked(world)) == (["1"] * 2, ["a", "b"])


@pytest.mark.parametrize("is_stored", [False, True])
async def test_a_slow_call_that_is_overtaken_by_its_repeat_adds_nothing(monkeypatch, is_stored):
    world, is_waiting, may_go = await world_with(), asyncio.Event(), asyncio.Event()
    append = world.bench.store.append

    async def append_slowly(queue, messages):
        monkeypatch.undo()
        if is_stored:
            await append(queue, messages)
        is_waiting.set()
        await may_go.wait()
        await append(queue, messages)

    monkeypatch.setattr(world.bench.store, "append", append_slowly)
    slow = asyncio.create_task(refused(world, "ContinueImport", **STEP))
    await is_waiting.wait()
    await told(world, "ContinueImport", **STEP)
    may_go.set()

    assert (await slow)[0] == "ServiceUnavailable"
    assert await list_pages(world) == [["a", "b"]] and await world.bench.drain(world.standard) == ["a", "b"]
    sent, deleted, doubtful = (
        {one for _, addresses in world.bench.listener.of(name) for one in addresses}
        for name in ("sent", "deleted", "doubtful")
    )
    assert len(sent) == 4 and sent == deleted | doubtful


async def test_they_need_the_permissions_of_a_peek_and_of_an_import():
    world = await world_with()
    reader = Caller(account=world.standard.account, role=Role.READ_ONLY)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "sqs:ReceiveMessage", "Resource": "*"}
    hidden = await world.bench.create("hidden", policy=json.dumps({"Statement": [deny]}))

    authorize_account(reader, "ExportMessages")
    authorize_queue(reader, "ExportMessages", world.standard)
    for action, queue in (("ExportMessages", hidden), ("ContinueImport", world.standard)):
        with pytest.raises(AccessDenied):
            authorize_queue(reader, action, queue)


@pytest.mark.parametrize("heading", [b"confirmation 1", b"raw 1\r\nHost: x", b"raw"])
def test_an_imported_copy_brings_no_headers_of_its_own(heading):
    with pytest.raises(InvalidParameterValue):
        to_kept(MessageInput("body", (Attribute("AWS.cqs.webhook", "String", heading),)))
