"""What must hold for the queues of a plan with `cqs:rate`, `cqs:concurrency` or `cqs:backoff`. The exceptions are those
of docs/design/guarantees.md, and no others."""

from collections.abc import Iterator
from itertools import pairwise
from math import ceil, inf

from tests.simulation.checks import Violation, find_lease_end, group_by, is_excused, is_parted
from tests.simulation.history import Delivery, History
from tests.simulation.plan import Limits, Plan


def find_breaches(history: History, plan: Plan) -> list[Violation]:
    """The earliest first."""
    limits = plan.limits
    checks = (limits.rate, find_floods), (limits.concurrency, find_crowds), (limits.backoff_s, find_hasty_returns)
    by_queue = group_by(sorted(history.deliveries, key=lambda one: one.ended), lambda one: one.queue)
    return sorted(
        violation
        for limit, check in checks
        for queue in plan.queues
        if limit
        for violation in check(history, limits, by_queue[queue])
    )


def find_floods(history: History, limits: Limits, deliveries: list[Delivery]) -> Iterator[Violation]:
    """No second has more deliveries than the rate, rounded up, plus one. The answer to a retry is no new delivery."""
    new = sorted((one for one in deliveries if not _is_repeat(one)), key=lambda one: one.taken)
    for place, first in enumerate(new):
        within = [one for one in new[place:] if _find_latest_take(history, one) < first.taken + 1_000]
        ended = max((one.ended for one in within), default=0)
        excess = len(within) - ceil(limits.rate) - 1
        if excess > 0 and not _is_split(history, first, ended):
            yield _report(ended, "exceeded the rate", within)


def find_crowds(history: History, limits: Limits, deliveries: list[Delivery]) -> Iterator[Violation]:
    """The consumers never hold more messages than the concurrency."""
    changes = group_by(history.changes, lambda change: change.of.address)
    deletes = group_by(history.deletes, lambda delete: delete.of.address)
    popped = {one.address for one in history.popped}

    def is_held(one: Delivery, last: Delivery) -> bool:
        return (
            last.ended + history.skew_ms < find_lease_end(history, one, last, changes[one.address])
            and all(last.ended < delete.began for delete in deletes[one.address])
            and all(last.ended < call.began for call in changes[one.address] if call.is_requeue and call.of is one)
            and last.ended < history.expired.get(one.body, inf)
            and one.address not in popped
        )

    for place, last in enumerate(deliveries):
        held = list({one.address: one for one in deliveries[: place + 1] if is_held(one, last)}.values())
        held = [one for one in held if not _is_split(history, one, last.ended)]
        if len(held) > limits.concurrency:
            yield _report(last.ended, "exceeded the concurrency", held)


def find_hasty_returns(history: History, limits: Limits, deliveries: list[Delivery]) -> Iterator[Violation]:
    """No message is delivered during its back-off, unless its lease itself may have been lost. A pool's requeue sets a
    delay of its own."""
    changes = group_by(history.changes, lambda change: change.of.address)
    for address, same in group_by(deliveries, lambda one: one.address).items():
        for first, second in pairwise(sorted(same, key=lambda one: one.taken)):
            if _is_repeat(second) or any(one.is_requeue and one.of is first for one in changes[address]):
                continue
            free = find_lease_end(history, first, second, changes[address]) + _compute_least_delay_ms(limits, first)
            is_early = _find_latest_take(history, second) + history.skew_ms < free
            if is_early and not is_excused(history, first, second, same):
                yield _report(second.ended, "delivered during its back-off", [first, second])


def _compute_least_delay_ms(limits: Limits, delivery: Delivery) -> float:
    """The delay doubles with each receive. At the maximum, the jitter takes up to a fifth off."""
    min_s, max_s = limits.backoff_s
    return 1_000 * max(min_s, min(min_s * 2 ** (delivery.receive_count - 1), 0.8 * max_s))


def _find_latest_take(history: History, delivery: Delivery) -> float:
    return delivery.taken if delivery.origin else min(delivery.ended, delivery.taken + 2 * history.skew_ms)


def _is_repeat(delivery: Delivery) -> bool:
    return bool(delivery.origin and delivery.origin.is_repeat)


def _is_split(history: History, first: Delivery, ended: float) -> bool:
    """Whether the time from that delivery on may span two queues of one name, or two parted data centres."""
    purges = (one for one in history.purges if one.queue == first.queue)
    return any(one.began <= ended and first.taken <= one.ended for one in purges) or is_parted(
        history, first.taken, ended
    )


def _report(ms: float, rule: str, deliveries: list[Delivery]) -> Violation:
    return Violation(ms, rule, tuple(dict.fromkeys(one.body for one in deliveries)), "\n".join(map(str, deliveries)))
