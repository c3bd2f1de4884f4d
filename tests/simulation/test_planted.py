"""The checks fail a cluster that loses nothing but does not serve, and a fault excuses only what it has caused."""

from itertools import islice

import pytest

from cqs.errors import ServiceUnavailable
from tests.simulation.checks import RECOVERY_MS, find_violations
from tests.simulation.history import Call, Delete, Delivery, History, Origin, Pop, Send
from tests.simulation.plan import STANDARD, draw_plan
from tests.simulation.world import simulate

FAULT = Call(queue="", began=0, ended=1_000)


def list_rules(history):
    return [violation.rule for violation in find_violations(history)]


def test_a_cluster_that_refuses_every_send_fails(monkeypatch):
    async def refuse(*_, **__):
        raise ServiceUnavailable("planted")

    monkeypatch.setattr("cqs.service.send.send_all", refuse)
    seeds = islice((seed for seed in range(100) if draw_plan(seed).queues == (STANDARD,)), 2)

    assert [bool(simulate(seed).violations) for seed in seeds] == [True, True]


@pytest.mark.parametrize(("after_ms", "count"), [(0, 0), (RECOVERY_MS + 1, 1)])
def test_a_fault_excuses_failed_calls_only_until_the_recovery(after_ms, count):
    failure = Call(queue=STANDARD, began=FAULT.ended + after_ms, ended=FAULT.ended + after_ms)

    assert list_rules(History(faults=[FAULT], failures=[failure])) == ["a call failed without a fault"] * count


def test_a_fault_does_not_excuse_a_cache_that_delivers_a_hidden_message():
    message = {"queue": STANDARD, "body": "m", "message_id": "m", "group": None}
    history = History(faults=[FAULT], sends=[Send(**message, began=0, ended=1)])
    for ms in (10, 20):
        taken = {"began": ms, "ended": ms, "taken": ms, "number": ms, "receive": ms, "origin": Origin(ms, 0, "r")}
        history.deliveries.append(Delivery(**message, **taken, address=1, visibility_ms=5_000))
    history.deletes.append(Delete(queue=STANDARD, began=30, ended=31, of=history.deliveries[0]))

    assert list_rules(history) == ["delivered while hidden"]


@pytest.mark.parametrize(
    ("node", "touched", "is_answered", "withheld", "rules"),
    [
        ("a", "a", True, set(), ["lost"]),
        ("b", "b", False, set(), ["lost"]),
        ("a", "a", False, set(), []),
        ("a", "r", True, {"m"}, []),
        ("a", "b", False, set(), ["lost"]),
        ("a", "other r", True, {"m"}, ["lost"]),
    ],
)
def test_a_pop_loses_a_message_only_if_it_deleted_it_and_failed_or_withheld_it(
    node, touched, is_answered, withheld, rules
):
    history = History(
        faults=[FAULT],
        sends=[Send(queue=STANDARD, began=0, ended=1, body="m", group=None, message_id="m")],
        pops=[Pop(queue=STANDARD, node=node, began=10, ended=20, is_answered=is_answered)],
        withheld=withheld,
    )
    history.takes["m"].append(Origin(15, 0, "r"))
    history.record_touch(touched, 16)
    history.deleters["m"].add("a")

    assert list_rules(history) == rules


@pytest.mark.parametrize(("ms", "is_tagged", "rules"), [(99, False, ["lost"]), (100, False, []), (100, True, ["lost"])])
def test_age_excuses_a_loss_only_after_the_retention_and_without_the_tag(ms, is_tagged, rules):
    sends = [Send(queue=STANDARD, began=0, ended=1, body="m", group=None, message_id="m")]

    assert list_rules(History(sends=sends, retention_ms=100, is_expiry_tagged=is_tagged, expired={"m": ms})) == rules
