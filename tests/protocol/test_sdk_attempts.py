"""Each SDK's way to number its attempts is understood, and no way loses the messages of a client with one id."""

import pytest

from cqs.api.invocations import read_attempt
from cqs.api.request import Request
from cqs.service.engine import Tuning
from tests.protocol.executor_site import Site
from tests.protocol.repeat_suite import answered
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench

ID, PHP_ID = b"amz-sdk-invocation-id", b"aws-sdk-invocation-id"
ATTEMPT, PHP_RETRY, AGENT = b"amz-sdk-request", b"aws-sdk-retry", b"user-agent"
OLD_RUBY = b"aws-sdk-ruby3/3.211.0 ua/2.1 api/sqs#1.87.0"


def number(*numbers, name=ID, agent=b"other"):
    return [{name: b"x", ATTEMPT: b"attempt=%d; max=3" % one, AGENT: agent} for one in numbers]


ANY_REQUEST = Request(b"POST", b"/", [])
ATTEMPTS = {
    "php": [{PHP_ID: b"x", PHP_RETRY: one} for one in (b"0/0", b"1/40", b"2/130")],
    "php, early standard mode": [{PHP_ID: b"x", PHP_RETRY: one} for one in (b"0/0", b"2/0.53", b"3/1.2")],
    "php, with the common header": number(1, 2, 3, name=PHP_ID),
    "ruby from 0": number(0, 1, 2, agent=OLD_RUBY),
    "ruby from 1, renumbered": number(1, 2, 3, agent=b"aws-sdk-ruby3/3.259.0"),
    "ruby from 1": number(1, 2, 3, agent=b"aws-sdk-ruby3/3.260.0"),
}
SEPARATE_CALLS = {
    "one id": number(1, 1, 1),
    "one id, from ruby": number(1, 1, 1, agent=OLD_RUBY),
    "one id, from ruby and another": number(1) + number(1, agent=OLD_RUBY) + number(1),
    "one id, from ruby's legacy and standard modes": [{ID: b"x", AGENT: OLD_RUBY}, *number(1, agent=OLD_RUBY)],
    "one id, from php": [{PHP_ID: b"x", PHP_RETRY: b"0/0"}] * 3,
    "one id, beside php's number": [{ID: b"x", PHP_RETRY: one} for one in (b"0/0", b"1/40")],
    "from 0, but not ruby": number(0, 1),
    "unreadable numbers": [{PHP_ID: b"x", PHP_RETRY: one} for one in (b"0/0", b"", b"1", b"-1/0", b"9" * 99 + b"/0")],
    "no id": [{PHP_RETRY: one} for one in (b"0/0", b"1/40")],
}


@pytest.fixture(params=["one server", "two nodes"])
async def call(request):
    """Calls an action on one queue with each of some heads, through the nodes in turn."""
    if request.param == "one server":
        a = b = await make_bench(tuning=Tuning(is_local=True))
    else:
        _, a, b, _ = await two_nodes()
    sites = Site().serve(a), Site().serve(b)
    queue = await a.create("q", known_to=[b])

    async def call(action, heads, **members):
        return [
            await answered(sites[turn % 2].offer(action, "q", *head.items(), **members))
            for turn, head in enumerate(heads)
        ]

    call.drain = lambda: a.drain(queue)
    return call


@pytest.mark.parametrize("heads", ATTEMPTS.values(), ids=ATTEMPTS)
async def test_the_attempts_of_a_send_a_batch_and_a_receive_take_effect_once(call, heads):
    sends = await call("SendMessage", heads, MessageBody="a")
    receives = await call("ReceiveMessage", heads)
    batches = await call("SendMessageBatch", heads, Entries=[{"Id": name, "MessageBody": "b"} for name in "12"])

    assert sends[0].output == sends[1].output == sends[2].output
    assert [one.bodies for one in receives] == [["a"]] * 3
    assert batches[0].output == batches[1].output == batches[2].output
    assert await call.drain() == ["b", "b"]


@pytest.mark.parametrize("heads", SEPARATE_CALLS.values(), ids=SEPARATE_CALLS)
async def test_in_doubt_each_call_takes_effect(call, heads):
    sends = await call("SendMessage", heads, MessageBody="a")
    receives = await call("ReceiveMessage", heads)

    sent = sorted(one.output["MessageId"] for one in sends)
    assert len(set(sent)) == len(heads)
    assert sorted(one.output["Messages"][0]["MessageId"] for one in receives) == sent


def test_first_attempts_are_not_taken_for_retries():
    assert [name for name, heads in ATTEMPTS.items() if read_attempt(ANY_REQUEST, heads[0])[1] != 1] == [
        "ruby from 1, renumbered"
    ]


def test_a_number_fits_into_a_byte():
    heads = [{PHP_ID: b"x", PHP_RETRY: b"255/0"}, *number(255, agent=OLD_RUBY)]

    assert [read_attempt(ANY_REQUEST, head)[1] for head in heads] == [255, 255]
