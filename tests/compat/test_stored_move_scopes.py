"""A stored move task keeps every condition of its scope. Without one of them, it would move too much."""

from pathlib import Path

from cqs.model import ids
from cqs.model.message_filter import Filter
from cqs.service.moves.scope import read_cutoff
from cqs.store.definitions import Definitions
from cqs.store.interface import MoveScope, MoveTask


def test_the_first_format_of_a_scope_is_read():
    task = Definitions(MoveTask).one((Path(__file__).parent / "move_scopes/1.json").read_text())

    wanted = Filter(
        text="order", message_id="m", group="g", tenant="t", attribute="k", attribute_value="v", source="billing",
        since_ms=1, until_ms=2,
    )  # fmt: skip
    assert task.scope == MoveScope(wanted, "6887e835-a400-8000-8000-417ff82c5523", 27)


def test_the_scope_of_a_redrive_in_the_console_is_read():
    task = Definitions(MoveTask).one((Path(__file__).parent / "move_scopes/console.json").read_text())

    wanted = Filter(
        any_id=frozenset("m"), search="a=b", json_path="a.b", json_value="7", shape="task mail", error="Timeout"
    )
    assert task.scope == MoveScope(wanted, "6887e835-a400-8000-8000-417ff82c5523", 27, 27, is_expiry_removed=True)
    assert task.expiries_removed == 2


def test_a_task_for_a_subscriptions_kept_copies_is_read_with_its_cutoff():
    task = Definitions(MoveTask).one((Path(__file__).parent / "move_scopes/subscription.json").read_text())

    cutoff, last = read_cutoff(task.scope), ids.parse("6887e835-a400-8000-8000-417ff82c5523")
    assert (last in cutoff, last + ids.first_at(1) in cutoff, last - 1 in cutoff) == (True, False, False)
    assert (task.scope.subscription_arns, task.scope.is_of_subscription) == (("arn:aws:sns:r:000000000000:t:1",), True)
    assert (task.account, task.stayed, task.skipped) == ("000000000000", 1, 2)
