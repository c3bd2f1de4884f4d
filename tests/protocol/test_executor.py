"""The calls of one turn share a commit or a take, and each gets its own result or error."""

import asyncio
import json
from unittest import mock

import pytest
from structlog.testing import capture_logs

from cqs.api.admission import ANSWERS_BYTES_MIN, CALLS_BYTES
from cqs.api.auth.access import OpenAccess
from cqs.api.call import MESSAGES_MAX
from cqs.api.dispatch import RateLimiter
from cqs.api.executor import SENDS_MAX
from cqs.cache.interface import State
from cqs.errors import AccessDenied, OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.model import limits
from cqs.model.queue import QueueName
from cqs.model.sharding.shard import shard_of
from cqs.service import queues
from cqs.util.fair_semaphore import Permit
from tests.protocol.executor_site import Site, list_codes, park, submit
from tests.protocol.stalling import occupy, stall
from tests.protocol.world import BASE, form_request, headers_of
from tests.support.waiting import yield_a_while, yield_until


async def test_sends_and_deletes_of_ten_queues_are_one_write_each():
    site = await Site().open()
    sends = {
        f"{queue.name} {turn}": site.send(queue.name, f"{queue.name} {turn}") for turn in "ab" for queue in site.queues
    }

    assert await list_codes(sends.values()) == [""] * 20
    assert site.appends.await_count == 1
    assert len({headers_of(one.reply)["x-amzn-requestid"] for one in sends.values()}) == 20

    handles = []
    for queue in site.queues:
        received = json.loads((await dispatch(site, "ReceiveMessage", queue.name, MaxNumberOfMessages=10)).body)
        assert [one["Body"] for one in received["Messages"]] == [f"{queue.name} a", f"{queue.name} b"]
        for one in received["Messages"]:
            sent = json.loads(sends[one["Body"]].reply.body)
            assert (sent["MessageId"], sent["MD5OfMessageBody"]) == (one["MessageId"], one["MD5OfBody"])
            handles.append((queue.name, one["ReceiptHandle"]))
    deletes = [site.offer("DeleteMessage", name, ReceiptHandle=handle) for name, handle in handles]

    assert await list_codes(deletes) == [""] * 20
    assert site.deletes.await_count == 1
    for queue in site.queues:
        assert (await site.bench.stored(queue), (await site.bench.counts(queue)).in_flight) == ([], 0)
    assert len(site.list_events("sent")) == len(site.list_events("deleted")) == 10
    calls = site.bench.engine.metrics.calls.by_action
    assert calls["SendMessage"].ok == calls["DeleteMessage"].ok == 20
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_sends_that_wake_idle_queues_are_one_write_and_are_served_from_the_cache():
    site = await Site().open()
    idle = [await site.bench.create(f"idle{number}") for number in range(3)]
    assert all(shard_of(queue) in site.bench.engine.coherence.idle for queue in idle)

    sends = [site.send(queue.name, queue.name) for queue in (*idle, site.queues[0])]

    assert await list_codes(sends) == [""] * 4
    assert site.appends.await_count == 1
    for queue in idle:
        assert (await site.bench.counts(queue)).ready == 1
        assert [one.message.body for one in await site.bench.receive(queue)] == [queue.name]


async def dispatch(site, action, name, **members):
    connection = site.offer(action, name, **members)
    await list_codes([connection])
    return connection.reply


async def test_batches_share_the_write_and_each_gets_its_own_results():
    site = await Site().open()
    entries = [[{"Id": name, "MessageBody": f"{turn}{name}"} for name in "abc"[:turn]] for turn in (1, 3, 2)]
    sends = [site.offer("SendMessageBatch", "q0", Entries=each) for each in entries]
    single = site.send("q0", "single")

    assert await list_codes([*sends, single]) == [""] * 4
    received = json.loads((await dispatch(site, "ReceiveMessage", "q0", MaxNumberOfMessages=10)).body)["Messages"]
    by_id = {one["MessageId"]: one["Body"] for one in received}
    for each, send in zip(entries, sends, strict=True):
        assert [{"Id": one["Id"], "MessageBody": by_id[one["MessageId"]]} for one in send.output["Successful"]] == each
    handles = [{"Id": one["Body"], "ReceiptHandle": one["ReceiptHandle"]} for one in received]
    deletes = [site.offer("DeleteMessageBatch", "q0", Entries=each) for each in (handles[:2], handles[2:])]

    assert await list_codes(deletes) == ["", ""]
    assert [one["Id"] for call in deletes for one in call.output["Successful"]] == [one["Id"] for one in handles]
    assert (site.appends.await_count, site.deletes.await_count) == (1, 1)
    assert await site.bench.stored(site.queues[0]) == []
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_a_bad_entry_or_batch_fails_alone():
    site = await Site().open()
    good, bad = {"Id": "good", "MessageBody": "x"}, {"Id": "bad", "MessageBody": "\ufffe"}
    calls = [site.offer("SendMessageBatch", "q0", Entries=each) for each in ([good, bad], [good, good], [], [good])]

    assert [bool(code) for code in await list_codes(calls)] == [False, True, True, False]
    assert [one["Id"] for one in calls[0].output["Failed"]] == ["bad"]
    assert len(await site.bench.stored(site.queues[0])) == 2


async def test_equal_receives_share_a_take_and_are_filled_in_turn():
    site = await Site().open()
    await list_codes([site.send("q0", body) for body in "abcde"])
    receives = [site.offer("ReceiveMessage", "q0", MaxNumberOfMessages=2) for _ in range(4)]

    assert await list_codes(receives) == [""] * 4
    assert [one.bodies for one in receives] == [["a", "b"], ["c", "d"], ["e"], []]
    assert len(site.list_events("received")) == len(site.list_events("received_nothing")) == 1
    assert site.bench.engine.metrics.calls.by_action["ReceiveMessage"].duration.count == 4
    assert site.dispatcher.admission.answers.free == site.dispatcher.admission.answers.capacity

    await receives[1].reply.undelivered()
    assert await site.bench.bodies(site.queues[0]) == ["c", "d"]


async def test_receives_with_other_parameters_keep_them():
    site = await Site().open()
    await list_codes([site.send("q0", body) for body in "ab"])
    short = site.offer("ReceiveMessage", "q0", VisibilityTimeout=5, AttributeNames=["All"])
    usual, bad = site.offer("ReceiveMessage", "q0"), site.offer("ReceiveMessage", "q0", MaxNumberOfMessages=-1)

    assert await list_codes([short, usual, bad]) == ["", "", "InvalidParameterValue"]
    assert ["Attributes" in one.output["Messages"][0] for one in (short, usual)] == [True, False]
    hidden = await site.bench.engine.cache.peek(shard_of(site.queues[0]), State.IN_FLIGHT, None, 10)
    assert [one.visible_ms - site.bench.clock.now_ms() for one in hidden.entries] == [5_000, 30_000]


async def test_a_failed_take_fails_all_its_receives():
    site = await Site().open()
    site.bench.engine.coherence.read_path.take = mock.AsyncMock(side_effect=StoreUnavailable("gone"))

    assert await list_codes([site.offer("ReceiveMessage", "q0") for _ in range(2)]) == ["ServiceUnavailable"] * 2
    assert site.queues[0].uid in site.bench.engine.metrics.unserved.by_uid
    assert site.dispatcher.admission.answers.free == site.dispatcher.admission.answers.capacity


async def test_a_long_poll_that_got_nothing_of_the_take_waits():
    site = await Site().open()
    await list_codes([site.send("q0", "first")])
    receives = [site.offer("ReceiveMessage", "q0", WaitTimeSeconds=20) for _ in range(2)]
    await yield_until(lambda: site.bench.engine.waiters.asleep(site.queues[0].uid) == 1)

    site.send("q0", "second")

    await list_codes(receives)
    assert [one.bodies for one in receives] == [["first"], ["second"]]


async def test_a_take_is_bounded_and_waits_for_admission():
    site = await Site().open()
    await list_codes([site.send("q0") for _ in range(100)])
    flood = Permit(site.dispatcher.admission.answers, "flood")
    flood.resize(site.dispatcher.admission.answers.capacity)
    held = [site.offer("ReceiveMessage", "q0") for _ in range(2)]
    await yield_until(lambda: site.dispatcher.admission.waiting_count == 2)
    assert (await site.bench.counts(site.queues[0])).in_flight == 0
    flood.resize(0)
    await list_codes(held)

    receives = [site.offer("ReceiveMessage", "q0", MaxNumberOfMessages=10) for _ in range(9)]

    await list_codes(receives)
    assert [len(one.bodies) for one in receives] == [10] * 9
    assert len(site.list_events("received")) == 2 + 3
    assert MESSAGES_MAX * limits.MESSAGE_SIZE_MAX <= ANSWERS_BYTES_MIN


async def test_a_server_that_stands_by_refuses():
    site = await Site().open()
    await site.bench.send(site.queues[0], "kept")
    (held,) = await site.bench.receive(site.queues[0])
    site.bench.engine.cluster.membership.exclusion.standby = "Another server serves."
    calls = [site.send("q0"), site.offer("DeleteMessage", "q0", ReceiptHandle=held.handle)]

    await list_codes([*calls, site.offer("ReceiveMessage", "q0")])

    assert [headers_of(one.reply)["x-cqs-standby"] for one in calls] == ["true"] * 2
    assert [one.body for one in await site.bench.stored(site.queues[0])] == ["kept"]


async def test_a_call_that_breaks_a_rule_fails_alone():
    site = await Site().open()
    await site.bench.send(site.queues[1], "of another queue")
    (foreign,) = await site.bench.receive(site.queues[1])
    calls = [
        site.send("q0", "\ufffe"),
        site.send("q0", DelaySeconds=901),
        site.send("missing"),
        site.send("orders.fifo"),
        site.send("q0", "x", (b"Sec-Fetch-Site", b"cross-site")),
        site.offer("DeleteMessage", "q0", ReceiptHandle=foreign.handle),
        site.send("q0", "good"),
    ]

    codes = await list_codes(calls)

    assert all(codes[:-1]) and not codes[-1]
    assert [one.body for one in await site.bench.stored(site.queues[0])] == ["good"]
    assert len(await site.bench.stored(site.queues[1])) == 1


@pytest.mark.parametrize("check", ["authenticate", "authorize_call", "authorize"])
async def test_each_check_of_access_refuses(check):
    access = OpenAccess()
    site = await Site().open(access)
    await site.bench.send(site.queues[0], "kept")
    (held,) = await site.bench.receive(site.queues[0])
    setattr(access, check, mock.Mock(side_effect=AccessDenied("No.")))

    calls = [site.send("q0"), site.offer("DeleteMessage", "q0", ReceiptHandle=held.handle)]
    codes = await list_codes([*calls, site.offer("ReceiveMessage", "q0")])

    assert codes == ["AccessDenied"] * 3
    assert [one.body for one in await site.bench.stored(site.queues[0])] == ["kept"]


async def test_the_rate_limit_counts_each_call_once():
    site = await Site().open()
    site.dispatcher.rate_limiter = RateLimiter(site.bench.clock, 3)

    codes = await list_codes([site.send("q0") for _ in range(5)])

    assert codes == ["", "", "", "RequestThrottled", "RequestThrottled"]
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_a_send_waits_for_admission():
    site = await Site().open()
    flood = Permit(site.dispatcher.admission.calls, "flood")
    flood.resize(CALLS_BYTES)
    send = site.send("q0")

    await yield_until(lambda: site.dispatcher.admission.waiting_count == 1)
    assert await site.bench.stored(site.queues[0]) == []
    flood.resize(0)
    assert await list_codes([send]) == [""]


@pytest.mark.parametrize(("error", "doubts"), [(StoreUnavailable("full"), 0), (OutcomeUnknown("died"), 2)])
async def test_a_failed_commit_fails_all_its_calls(error, doubts):
    site = await Site().open()
    await site.bench.send(site.queues[2], "kept")
    (held,) = await site.bench.receive(site.queues[2])
    site.appends.side_effect = site.deletes.side_effect = error
    calls = [site.send("q0"), site.send("q1"), site.offer("DeleteMessage", "q2", ReceiptHandle=held.handle)]

    with capture_logs() as logs:
        assert await list_codes(calls) == ["ServiceUnavailable"] * 3
    assert {line["request_id"] for line in logs} == {headers_of(one.reply)["x-amzn-requestid"] for one in calls}
    assert len(site.list_events("doubtful")) == doubts + bool(doubts)
    assert len(site.bench.engine.coherence.dirty) == doubts
    assert (await site.bench.counts(site.queues[2])).in_flight == 1
    assert site.bench.engine.metrics.calls.by_action["SendMessage"].failures == {"ServiceUnavailable": 2}
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_what_is_wrong_with_one_delete_of_a_commit_fails_no_other():
    site = await Site().open()
    handles = []
    for queue in site.queues[:3]:
        await site.bench.send(queue, "x")
        handles += [one.handle for one in await site.bench.receive(queue)]

    async def delete_and_purge_meanwhile(parts):
        site.deletes.side_effect = None
        await queues.delete(site.bench.engine, site.queues[0])
        await queues.purge(site.bench.engine, site.queues[1])
        return mock.DEFAULT

    site.deletes.side_effect = delete_and_purge_meanwhile
    calls = [site.offer("DeleteMessage", f"q{number}", ReceiptHandle=one) for number, one in enumerate(handles)]
    calls.append(site.offer("DeleteMessage", "q2", ReceiptHandle="nonsense"))

    assert await list_codes(calls) == ["AWS.SimpleQueueService.NonExistentQueue", "", "", "ReceiptHandleIsInvalid"]
    assert len(site.deletes.await_args_list[0].args[0]) == 3
    assert await site.bench.stored(site.queues[2]) == []


async def test_nothing_is_answered_or_received_before_the_commit_and_a_cancelled_one_is_in_doubt():
    site = await Site().open()

    async def hang(_):
        await asyncio.Future()

    site.appends.side_effect = hang
    sends = [site.send("q0"), site.send("q1")]
    await yield_until(lambda: site.appends.await_count == 1)
    assert await site.bench.bodies(site.queues[0]) == []

    sends[1].run.cancel()

    await yield_until(lambda: len(site.list_events("doubtful")) == 2)
    assert [one.reply for one in sends] == [None, None]
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_consumers_go_first_and_a_turn_takes_a_bounded_number_of_sends_from_each_queue_in_rotation():
    site = await Site().open()
    await site.bench.send(site.queues[2], "old")
    flood = [site.send("q0") for _ in range(10 * SENDS_MAX)]
    quiet, receive = site.send("q1"), site.offer("ReceiveMessage", "q2")
    site.bench.listener.heard.clear()
    site.appends.reset_mock()

    await list_codes([*flood, quiet, receive])

    commits = [[(queue.name, len(own)) for queue, own in call.args[0]] for call in site.appends.await_args_list]
    assert site.bench.listener.heard[0][0] == "received" and ("q1", 1) in commits[0]
    assert max(sum(count for _, count in commit) for commit in commits) < SENDS_MAX + MESSAGES_MAX


async def test_calls_in_both_protocols_share_a_write():
    site = await Site().open()
    form = f"Action=SendMessage&QueueUrl={BASE}/q0&MessageBody=form".encode()

    in_json, in_form = site.send("q0", "json"), submit(site.dispatcher, form_request(form))

    assert await list_codes([in_json, in_form]) == ["", ""]
    assert in_form.reply.body.startswith(b"<?xml") and "MessageId" in in_json.output
    assert len(site.list_events("sent")) == 1


async def test_changes_of_visibility_share_a_write_and_each_has_its_own_outcome():
    site = await Site().open()
    await site.bench.send(site.queues[0], "a", "b")
    held = await site.bench.receive(site.queues[0], count_max=2)
    leases = site.bench.store.lease = mock.AsyncMock(wraps=site.bench.store.lease)
    changes = [(held[0].handle, 0), ("nonsense", 5), (held[1].handle, 50_000), (held[1].handle, 600)]

    calls = [site.offer("ChangeMessageVisibility", "q0", ReceiptHandle=one, VisibilityTimeout=s) for one, s in changes]

    assert await list_codes(calls) == ["", "ReceiptHandleIsInvalid", "InvalidParameterValue", ""]
    assert leases.await_count == 1 and await site.bench.bodies(site.queues[0]) == ["a"]


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize("name", ["limited", "limited.fifo"])
async def test_concurrent_senders_fill_a_limited_queue_exactly(name, is_batch):
    attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if "." in name else {}
    site = await open_with(name, Attributes=attributes, tags={"cqs:max-messages": "20"})
    opened, _ = stall(site.bench.store, "append")
    sends = []
    for number in range(40):
        entries = [{"Id": one, "MessageBody": f"{number}{one}", "MessageGroupId": "g"} for one in "abc"]
        if is_batch:
            sends.append(site.offer("SendMessageBatch", name, Entries=entries))
        else:
            sends.append(site.send(name, str(number), MessageGroupId="g"))
        await asyncio.sleep(0)
    opened.set()

    codes = await list_codes(sends)

    stored = await site.bench.stored(site.bench.engine.registry.get(QueueName(site.queues[0].account, name)))
    accepted = sum(len(one.output.get("Successful", ())) for one in sends) if is_batch else codes.count("")
    assert len(stored) == accepted == 20


async def test_a_send_gets_the_last_place_if_the_one_that_has_reserved_it_fails():
    site = await open_with("limited", tags={"cqs:max-messages": "1"})
    may_fail = asyncio.Event()

    async def fail(_):
        site.appends.side_effect = None
        await may_fail.wait()
        raise StoreUnavailable("full")

    site.appends.side_effect = fail
    first = site.send("limited", "first")
    await yield_until(lambda: site.appends.await_count == 1)
    second = site.send("limited", "second")
    await yield_a_while()
    may_fail.set()

    assert await list_codes([first, second]) == ["ServiceUnavailable", ""]


async def test_a_failed_change_of_visibility_fails_no_other_of_its_group():
    site = await Site().open()
    await site.bench.send(site.queues[0], "a", "b")
    failing, good = await site.bench.receive(site.queues[0], count_max=2)
    lease_path = site.bench.engine.coherence.lease_path
    hide = lease_path.hide

    async def fail_one(queue, ticket, until_ms):
        if ticket.address == failing.message.address:
            raise StoreUnavailable("gone")
        return await hide(queue, ticket, until_ms)

    lease_path.hide, handles = fail_one, (failing.handle, good.handle, "nonsense")
    calls = [site.offer("ChangeMessageVisibility", "q0", ReceiptHandle=one, VisibilityTimeout=0) for one in handles]

    assert await list_codes(calls) == ["ServiceUnavailable", "", "ReceiptHandleIsInvalid"]
    assert await site.bench.bodies(site.queues[0]) == ["b"]


@pytest.mark.parametrize("turns", range(4))
async def test_a_retry_stays_behind_a_first_attempt_that_has_waited_for_memory(turns):
    site = await Site().open()
    flood = occupy(site.dispatcher.admission.calls)

    def attempt(number):
        return site.send("q0", "x", (b"amz-sdk-invocation-id", b"call"), (b"amz-sdk-request", b"attempt=%d" % number))

    first = attempt(1)
    await yield_until(lambda: site.dispatcher.admission.waiting_count == 1)
    retry = attempt(2)
    for _ in range(turns):
        await asyncio.sleep(0)
    flood.resize(0)

    assert await list_codes([first, retry]) == ["", ""]
    assert len(await site.bench.stored(site.queues[0])) == 1


async def test_a_receive_is_answered_once_if_the_messages_of_another_cannot_be_converted(monkeypatch):
    site = await Site().open()
    await site.bench.send(site.queues[0], "a")
    monkeypatch.setattr("cqs.api.verbs.receive._to_messages", mock.Mock(side_effect=ValueError))

    assert await list_codes([site.offer("ReceiveMessage", "q0") for _ in range(2)]) == ["ServiceUnavailable", ""]


async def test_limited_receives_share_a_take_and_keep_the_limit():
    site = await open_with("limited", tags={"cqs:concurrency": "2"})
    await list_codes([site.send("limited", body) for body in "abc"])

    await list_codes(receives := [site.offer("ReceiveMessage", "limited") for _ in range(3)])

    assert [one.bodies for one in receives] == [["a"], ["b"], []]
    assert len(site.list_events("received")) == 1


async def open_with(name, **members):
    site = await Site().open()
    assert (await dispatch(site, "CreateQueue", name, QueueName=name, **members)).status == 200
    return site


def open_fifo():
    return open_with("q.fifo", Attributes={"FifoQueue": "true", "ContentBasedDeduplication": "true"})


def open_pool():
    return open_with("pool", tags={"cqs:pool": "true"})


async def test_fifo_sends_share_a_write_keep_their_order_and_are_deduplicated():
    site = await open_fifo()
    sends = [site.send("q.fifo", body, MessageGroupId="g") for body in "abac"]

    assert await list_codes(sends) == [""] * 4
    a, b, again, c = (one.output for one in sends)
    assert again == a and a["SequenceNumber"] < b["SequenceNumber"] < c["SequenceNumber"]
    assert len(site.list_events("sent")) == 1
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def open_two_fifos():
    site = await Site().open()
    return site, [await site.bench.create(name, is_content_dedup=True) for name in ("a.fifo", "b.fifo")]


async def test_fifo_queues_share_their_writes_and_keep_their_own_ids():
    site, fifos = await open_two_fifos()
    sends = [site.send(queue.name, body, MessageGroupId="g") for queue in fifos for body in "xy"]
    again = site.offer("SendMessageBatch", "a.fifo", Entries=[{"Id": "x", "MessageBody": "x", "MessageGroupId": "g"}])

    assert await list_codes([*sends, again]) == [""] * 5
    assert again.output["Successful"][0]["MessageId"] == sends[0].output["MessageId"]
    held = [(queue, one) for queue in fifos for one in await site.bench.receive(queue, count_max=10)]
    assert [one.message.message_id for _, one in held] == [one.output["MessageId"] for one in sends]
    deletes = [site.offer("DeleteMessage", queue.name, ReceiptHandle=one.handle) for queue, one in held]
    assert await list_codes(deletes) == [""] * 4
    assert (site.appends.await_count, site.deletes.await_count) == (1, 1)


@pytest.mark.parametrize("error", [StoreUnavailable("full"), OutcomeUnknown("died")])
async def test_a_failed_write_of_several_fifo_queues_frees_all_their_ids(error):
    site, fifos = await open_two_fifos()
    for site.appends.side_effect, code in ((error, "ServiceUnavailable"), (None, "")):
        assert await list_codes([site.send(queue.name, MessageGroupId="g") for queue in fifos]) == [code] * 2

    assert [len(await site.bench.stored(queue)) for queue in fifos] == [1, 1]


async def test_long_polls_queue_up_without_a_take_and_those_woken_together_share_one():
    site = await Site().open()
    polls = await park(site, 2)
    takes = site.bench.cache.take = mock.AsyncMock(wraps=site.bench.cache.take)
    polls += await park(site, 2)

    await list_codes([*(site.send("q0", body) for body in "abc"), *polls[:3]])

    assert [one.bodies for one in polls[:3]] == [["a"], ["b"], ["c"]]
    assert takes.await_count == len(site.bench.engine.waiters) == 1
    assert site.dispatcher.admission.answers.free == site.dispatcher.admission.answers.capacity


async def test_waiters_are_not_idle_while_a_poll_that_was_parked_looks():
    """`cqs.testing.Server.advance` returns when they are."""
    site = await Site().open()
    waiters, take, seen = site.bench.engine.waiters, site.bench.cache.take, []
    await park(site, 1)
    site.bench.cache.take = lambda *args: seen.append(waiters.is_idle()) or take(*args)

    waiters.wake_all(site.queues[0].uid)

    await yield_until(lambda: seen and waiters.is_idle())
    assert seen == [False]


async def test_a_woken_poll_that_gets_nothing_is_woken_again():
    site = await open_fifo()
    first, second = await park(site, 2, "q.fifo")
    await list_codes([*(site.send("q.fifo", body, MessageGroupId="g") for body in "ab"), first])

    site.offer("DeleteMessage", "q.fifo", ReceiptHandle=first.output["Messages"][0]["ReceiptHandle"])

    await list_codes([second])
    assert (first.bodies, second.bodies) == (["a"], ["b"])


async def test_a_parked_poll_that_has_lost_its_rights_passes_its_wakeup_on():
    access = OpenAccess()
    site = await Site().open(access)
    polls = await park(site, 2)
    errors = [AccessDenied("No.")]

    def renew(caller):
        if errors:
            raise errors.pop()
        return caller

    access.renewed = renew
    site.send("q0")

    assert await list_codes(polls) == ["AccessDenied", ""]
    assert polls[1].bodies == ["x"]


async def test_parked_polls_end_with_their_queue_and_with_a_drain():
    site = await Site().open()
    deleted, drained = await park(site, 1), await park(site, 1, "q1")

    await queues.delete(site.bench.engine, site.queues[0])
    assert await list_codes(deleted) == ["AWS.SimpleQueueService.NonExistentQueue"]
    site.bench.engine.waiters.drain()
    assert await list_codes(drained) == [""]
    assert not site.bench.engine.waiters


async def test_a_parked_poll_ends_when_the_clock_is_moved_past_its_wait():
    site = await Site().open()
    polls = await park(site, 2)

    site.bench.clock.advance_ms(21_000)
    site.bench.engine.waiters.wake_all(site.queues[0].uid)

    assert await list_codes(polls) == ["", ""]


async def test_a_parked_poll_whose_client_leaves_takes_nothing():
    site = await Site().open()
    gone, there = await park(site, 2)

    gone.close()
    site.send("q0")

    await list_codes([gone, there])
    assert (gone.bodies, there.bodies) == ([], ["x"]) and not site.bench.engine.waiters


async def test_fifo_receives_store_their_leases_together_and_never_share_a_group():
    site = await open_fifo()
    await list_codes(
        [site.send("q.fifo", body, MessageGroupId=body[0]) for body in ("a1", "a2", "a3", "b1", "c1", "c2")]
    )
    leases = site.bench.store.lease = mock.AsyncMock(wraps=site.bench.store.lease)
    receives = [site.offer("ReceiveMessage", "q.fifo", MaxNumberOfMessages=2) for _ in range(3)]

    assert await list_codes(receives) == [""] * 3
    assert [one.bodies for one in receives] == [["a1", "a2"], ["b1", "c1"], []]
    assert leases.await_count == 1
    assert site.dispatcher.admission.answers.free == site.dispatcher.admission.answers.capacity


@pytest.mark.parametrize(
    ("error", "code"), [(StoreUnavailable("full"), "ServiceUnavailable"), (StoreBehind("slow"), "")]
)
async def test_fifo_receives_whose_leases_are_not_stored_hide_nothing(error, code):
    site = await open_fifo()
    await list_codes([site.send("q.fifo", body, MessageGroupId=body) for body in "ab"])
    with mock.patch.object(site.bench.store, "lease", side_effect=error):
        assert await list_codes([site.offer("ReceiveMessage", "q.fifo") for _ in range(2)]) == [code] * 2

    receives = [site.offer("ReceiveMessage", "q.fifo") for _ in range(2)]

    await list_codes(receives)
    assert [one.bodies for one in receives] == [["a"], ["b"]]


async def test_fifo_receives_with_one_attempt_id_get_the_same_messages():
    site = await open_fifo()
    await list_codes([site.send("q.fifo", body, MessageGroupId=body) for body in "ab"])
    receives = [site.offer("ReceiveMessage", "q.fifo", ReceiveRequestAttemptId="x") for _ in range(2)]

    await list_codes(receives)
    assert [one.bodies for one in receives] == [["a"], ["a"]]


async def test_an_expired_fifo_handle_fails_alone():
    site = await open_fifo()
    await list_codes([site.send("q.fifo", body, MessageGroupId=body) for body in "ab"])
    expired = json.loads((await dispatch(site, "ReceiveMessage", "q.fifo", VisibilityTimeout=0)).body)["Messages"]
    held = json.loads((await dispatch(site, "ReceiveMessage", "q.fifo", MaxNumberOfMessages=2)).body)["Messages"]
    deletes = [site.offer("DeleteMessage", "q.fifo", ReceiptHandle=one["ReceiptHandle"]) for one in (*expired, *held)]

    assert await list_codes(deletes) == ["InvalidParameterValue", "", ""]
    assert len(site.list_events("deleted")) == 1


async def test_the_receives_of_a_pool_serve_its_tenants_in_turn():
    site = await open_pool()
    sends = [site.send("pool", body, MessageGroupId=body[0]) for body in ("a1", "a2", "b1", "b2")]
    await list_codes(sends)
    receives = [site.offer("ReceiveMessage", "pool") for _ in range(4)]

    await list_codes(receives)
    assert [one.bodies for one in receives] == [["a1"], ["b1"], ["a2"], ["b2"]]
    assert len(site.list_events("sent")) == len(site.list_events("received")) == 1


async def test_sends_with_a_key_are_deduplicated_and_hold_up_no_others():
    site = await open_pool()
    key = {"cqs.key": {"DataType": "String", "StringValue": "k"}}
    first, again = (site.send("pool", body, MessageAttributes=key) for body in "ab")
    assert await list_codes([first, again]) == ["", ""]
    assert first.output["MessageId"] == again.output["MessageId"]
    site.bench.engine.coherence.pools.reserve_keys = mock.AsyncMock(side_effect=StoreUnavailable("gone"))

    calls = [site.send("pool", MessageAttributes=key), site.send("pool")]

    assert await list_codes(calls) == ["ServiceUnavailable", ""]
    assert site.dispatcher.admission.calls.free == CALLS_BYTES
