"""What must hold for every history. The exceptions are those of docs/design/guarantees.md, and no others."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import combinations, product
from math import inf
from typing import NamedTuple

from cqs.cluster.homes import GRACE_MS, GRACE_UNANNOUNCED_MS, HOLD_MS, RETURN_MS
from tests.simulation.history import HOMES, Call, Delivery, History, NodeLoss, Receive, Send
from tests.simulation.store import TIMEOUT_S

DEAD = "dead-"
"""Before a queue's name, it names its dead-letter queue."""
RECOVERY_MS = 15_000
"""For how long after a fault calls may fail: the time in which the queues of a failed Redis server move."""


class Violation(NamedTuple):
    ms: float
    rule: str
    bodies: tuple[str, ...]
    detail: str = ""


def find_violations(history: History) -> list[Violation]:
    """The earliest first."""
    checks = (
        find_failures,
        find_lost,
        find_returned,
        find_early,
        find_duplicates,
        find_overtaking,
        find_sent_twice,
        find_late_deletes,
        find_popped_twice,
        find_second_copies,
        find_withheld,
        find_merged,
        find_false_alarms,
    )
    return sorted(violation for check in checks for violation in check(history))


def find_failures(history: History) -> Iterator[Violation]:
    """A call fails only during a fault or the recovery from it, or while its queue is deleted and created again."""
    for call in history.failures:
        causes = [*history.faults, *(one for one in history.purges if one.queue == call.queue)]
        recovery_ms = HOLD_MS + GRACE_UNANNOUNCED_MS if history.has_homes else RECOVERY_MS
        if not any(one.began <= call.ended and call.began <= one.ended + recovery_ms for one in causes):
            yield Violation(call.ended, "a call failed without a fault", (), str(call))


def find_false_alarms(history: History) -> Iterator[Violation]:
    """/ready never names background work beside an outage, a partition, or a fault of what that work reads."""
    for ms, text in history.alarms[:1]:
        yield Violation(ms, "false alarm", (), text)


def find_lost(history: History) -> Iterator[Violation]:
    """At the end the store is empty. So every acknowledged message was deleted or popped by a client, purged, lost
    by a pop, or deleted after its retention from a queue that does not dead-letter it."""
    deleted = {one.of.body for one in history.deletes} | {one.of.message_id for one in history.deletes}
    deleted |= {one.body for one in history.popped}
    sends = {send.body: send for send in history.sends}
    for send in history.sends:
        stored = sends[history.bodies.get(send.message_id, send.body)]
        if not history.is_expiry_tagged and history.expired.get(stored.body, -inf) >= _find_expiry(history, stored):
            continue
        is_missing = send.message_id and not {send.body, stored.body, send.message_id} & deleted
        gone_ms = send.ended if send.was_missing else inf
        if is_missing and not _may_be_purged(history, send, gone_ms) and not _may_be_lost_by_pop(history, send):
            yield Violation(inf, "lost", (send.body,))


def _may_be_lost_by_pop(history: History, send: Send) -> bool:
    """The pop that took and deleted it met a fault, and then either failed or reported this message as withheld."""
    return any(
        (
            _meets_fault(history, pop.began, pop.ended, pop.node, take.server, HOMES)
            or is_parted(history, pop.began, pop.ended)
        )
        and (not pop.is_answered or send.message_id in history.withheld)
        for take in history.takes[send.message_id]
        for pop in history.pops
        if pop.queue == send.queue
        and pop.began <= take.taken <= pop.ended
        and pop.node in history.deleters[send.message_id]
    )


def _meets_fault(history: History, began: float, ended: float, *parts: str) -> bool:
    """Whether a fault touched one of these parts, which a call used. A call that a fault has lost holds up its node
    until it times out."""
    touches = (one for part in parts for one in history.touches[part])
    return any(one.began <= ended and began <= one.ended + TIMEOUT_S * 1_000 for one in touches)


def _find_expiry(history: History, send: Send) -> float:
    """When its retention ends at the earliest."""
    return send.began + history.retention_ms - history.skew_ms


def find_popped_twice(history: History) -> Iterator[Violation]:
    """Nothing excuses it."""
    for first, *others in group_by(history.popped, lambda one: one.message_id).values():
        for second in others:
            yield Violation(second.ended, "popped twice", (second.body,), f"{first}\n{second}")


def find_returned(history: History) -> Iterator[Violation]:
    """No message is taken after its delete or purge was acknowledged."""
    deletes = group_by(history.deletes, lambda delete: delete.of.address)
    sends = {send.message_id: send for send in reversed(history.sends)}
    for one in history.deliveries:
        for delete in deletes[one.address]:
            if delete.ended < one.taken and not _may_not_know(history, one, delete):
                yield Violation(one.ended, "returned after its delete", (one.body,))
        send = sends.get(one.message_id)
        for purge in history.purges if send is not None else ():
            is_purged = purge.queue == one.queue and send.ended < purge.began and purge.ended < one.taken
            if is_purged and not is_parted(history, purge.began, one.ended):
                yield Violation(one.ended, "returned after a purge", (one.body,))


def find_early(history: History) -> Iterator[Violation]:
    sends = {send.body: send for send in history.sends}
    for one in history.deliveries:
        send = sends[one.body]
        if one.ended + history.skew_ms < send.began + send.delay_ms:
            yield Violation(one.ended, "delivered before its delay ended", (one.body,))


def find_duplicates(history: History) -> Iterator[Violation]:
    """No message is delivered while it is hidden, without a permitted cause."""
    changes = group_by(history.changes, lambda change: change.of.address)
    for deliveries in group_by(history.deliveries, lambda one: one.address).values():
        for first, second in combinations(sorted(deliveries, key=lambda one: one.ended), 2):
            if first.number == second.number and _is_same_fill(first, second):
                continue  # The retry of a receive with an attempt id.
            is_meeting = _is_hidden(history, first, second, changes[first.address]) and (
                second.taken > first.ended or _is_hidden(history, second, first, changes[first.address])
            )
            if is_meeting and not is_excused(history, first, second, deliveries):
                yield Violation(second.ended, "delivered while hidden", (second.body,), f"{first}\n{second}")


def is_excused(history: History, first: Delivery, second: Delivery, deliveries: list[Delivery]) -> bool:
    """Only an earlier fault or purge makes the store serve; a change of the layout does not."""
    if not any(one.began <= second.ended for one in (*history.faults, *history.purges)):
        return False
    return _may_duplicate(history, first, second) or _has_rival(history, first, deliveries)


def _has_rival(history: History, held: Delivery, deliveries: list[Delivery]) -> bool:
    """Whether another node took the message before its data centre had this lease, even if it did not deliver it. The
    store keeps the lease with the higher number."""
    arrivals = [ms for (_, *lease), ms in history.leased.items() if lease == [held.address, held.number]]
    leased = max(arrivals, default=held.ended)
    if any(number > held.number and ms <= leased for number, ms in history.chosen[held.address].items()):
        return True
    rivals = [sorted((held, one), key=lambda one: one.ended) for one in deliveries if one.number > held.number]
    return any(_may_duplicate(history, first, second) for first, second in rivals)


def _is_same_fill(first: Delivery, second: Delivery) -> bool:
    return bool(first.origin and second.origin and first.origin.filled == second.origin.filled)


def _is_hidden(history: History, held: Delivery, other: Call, changes: list) -> bool:
    """Whether the lease of `held` still lasted when `other` was answered."""
    return other.ended + history.skew_ms < find_lease_end(history, held, other, changes)


def find_lease_end(history: History, held: Delivery, other: Call, changes: list) -> float:
    """When the lease of `held` ends at the earliest, as `other` finds it. Any handle of a message may shorten it."""
    until = held.taken + held.visibility_ms
    for change in changes:
        is_in_time = held.ended + history.skew_ms < change.began and change.ended + history.skew_ms < until
        is_known = change.datacenter == held.datacenter == other.datacenter or held.queue.endswith(".fifo")
        if change.of is held and is_in_time and is_known and change.ended < other.began:
            until = change.began + change.timeout_ms
    for change in changes:
        if change.began <= other.ended and change.ended >= held.taken:
            until = min(until, change.began + change.timeout_ms)
    return until


def _may_duplicate(history: History, first: Delivery, second: Delivery) -> bool:
    """On a standard queue, where no one cache decided between them: both receives were under way together. Or the first
    came from a cache, and its lease was not in the store yet when the second receive, or its shard's fill, began."""
    if _may_not_know(history, second, first):
        return True
    if first.queue.endswith(".fifo") or _is_same_fill(first, second):
        return False
    if second.began <= first.ended:
        return True
    leased = history.leased.get((second.datacenter, first.address, first.number), inf)
    return first.origin is not None and leased >= (second.origin.filled if second.origin else second.began)


def find_overtaking(history: History) -> Iterator[Violation]:
    """A FIFO message is delivered only together with, or after the delete of, every earlier one of its group that is
    no dead letter and has not expired. That is order, and also one consumer at a time. A pop deletes what it takes."""
    fifo = [send for send in history.sends if send.queue.endswith(".fifo")]
    sends, groups = {send.body: send for send in fifo}, group_by(fifo, lambda send: (send.queue, send.group))
    # A retry after a purge tells the sender another id than that of the copy that is delivered.
    delivered = {one.body: one.message_id for one in reversed(history.deliveries)}
    gone = {}
    for send in fifo:
        copies = (send.message_id, delivered.get(send.body, ""))
        gone[send.body] = min(_find_expiry(history, send), *(history.exhausted.get(one, inf) for one in copies))
    for delete in history.deletes:
        gone[delete.of.body] = min(delete.began, gone.get(delete.of.body, inf))
    for send in fifo if history.pops else ():
        gone[send.body] = min([gone[send.body], *(take.taken for take in history.takes[send.message_id][-1:])])
    for one in history.popped:  # A cache with older data may give it to another pop, which finds it deleted.
        gone[one.body] = min(one.taken, gone.get(one.body, inf))
    answered = defaultdict(set)
    for one in history.deliveries:
        answered[one.receive].add(one.body)
        if one.body not in sends or one.queue.startswith(DEAD):
            continue
        for earlier in groups[one.queue, one.group]:
            if earlier.body == one.body:
                break
            if earlier.body in answered[one.receive] or gone.get(earlier.body, inf) <= one.ended:
                continue
            is_purged = _may_be_purged(history, earlier, one.ended)
            if earlier.message_id and not is_purged and not is_parted(history, earlier.began, one.ended):
                yield Violation(one.ended, "overtook an earlier message of its group", (one.body, earlier.body))


def find_sent_twice(history: History) -> Iterator[Violation]:
    """However often a FIFO send is retried, it makes one message."""
    sends = {send.body: send for send in history.sends if send.queue.endswith(".fifo")}
    for one in history.deliveries:
        send = sends.get(one.body)
        if send is not None and send.message_id not in ("", one.message_id):
            is_purged = _may_be_purged(history, send, max(one.ended, send.ended))
            if not is_purged and not is_parted(history, send.began, send.ended):
                yield Violation(one.ended, "stored twice", (one.body,))


def find_second_copies(history: History) -> Iterator[Violation]:
    """A send that an SDK retries delivers one message, whose id it is told, even through the loss of the first
    attempt's node. An attempt that its retry has overtaken looks like a new call with the same id, and a message that
    has used up half of its retention answers no retry."""
    deliveries = group_by(history.deliveries, lambda one: one.body)
    for send in history.sends:
        if (
            len(send.attempts) < 2
            or not send.message_id
            or send.queue.endswith(".fifo")
            or send.body in history.overtaken
            or send.ended + history.skew_ms - send.began >= history.retention_ms / 2
        ):
            continue
        # A retry that a pool's key answers leaves no record, so the loss of that answer too is a second fault.
        needed = send.attempts if send.has_key and len(send.attempts) > 2 else send.attempts[1:]
        message_ids = {send.message_id} if history.bodies.get(send.message_id) == send.body else set()
        for one in deliveries[send.body]:
            message_ids.add(one.message_id)
            if len(message_ids) > 1 and one.ended < history.redriven_ms:
                if not _may_forget(history, send, max(one.ended, send.ended), needed):
                    yield Violation(max(one.ended, send.ended), "stored again by a retry", (send.body,), str(send))
                break


def find_withheld(history: History) -> Iterator[Violation]:
    """The retry of a receive gets what its other attempts took, while that is hidden and nobody has touched it."""
    touches = group_by((*history.deletes, *history.changes), lambda one: one.of.address)
    for call in history.receives:
        missing = [at for at in sorted(call.answered.keys() - call.heard) if not _was_unloaded(history, call, at)]
        if not missing:
            continue
        ended = max(one.ended for one in call.attempts if one.ended < inf)
        is_hidden = ended + history.skew_ms < call.began + call.visibility_ms
        is_touched = any(one.began <= ended and one.ended >= call.began for at in missing for one in touches[at])
        bodies = tuple(call.answered[address] for address in missing)
        may_expire = any(_find_expiry(history, send) <= ended for send in history.sends if send.body in bodies)
        if is_hidden and not (is_touched or may_expire or _may_forget(history, call, ended, call.attempts)):
            yield Violation(ended, "withheld from a retry", bodies, str(call))


def _was_unloaded(history: History, call: Receive, address: int) -> bool:
    """Whether all nodes were down after an attempt had taken the message, and a retry came before the cache, which the
    first node empties, had loaded that lease again."""
    takes = [(number, one.taken) for (at, number, _), one in history.origins.items() if at == address]
    for retry, (number, taken) in product(call.attempts[1:], takes):
        for emptied in history.cold_starts[retry.datacenter]:
            loaded = min((ms for ms in history.loaded[address, number] if ms > emptied), default=inf)
            if call.began <= taken <= emptied <= min(retry.ended, call.ended) and retry.began <= loaded:
                return True
    return False


def _may_forget(history: History, call: Send | Receive, by_ms: float, needed: list[Call]) -> bool:
    """Whether the attempts met a purge or a fault, or were made away from the queue's home. The loss of a node counts
    only if one of the `needed` attempts failed."""
    faults = [one for one in history.faults if one.began <= by_ms and call.began <= one.ended + RECOVERY_MS]
    faults = [one for one in faults if one.began >= history.faults[0].began]  # not the first listing of the servers
    return (
        _may_be_purged(history, call, by_ms)
        or any(map(history.is_abroad, call.attempts))
        or not all(isinstance(one, NodeLoss) for one in faults)
        or (bool(faults) and any(one.ended == inf for one in needed))
    )


def find_merged(history: History) -> Iterator[Violation]:
    """Calls that do not say that they are retries each make a message, however equal they are."""
    deletes = group_by(history.deletes, lambda one: one.of.body)
    for sends in history.equal_sends:
        message_ids, body = [one.message_id for one in sends if one.message_id], sends[0].body
        is_short = len({one.of.message_id for one in deletes[body]}) < len(message_ids)
        if len(set(message_ids)) < len(message_ids) or (is_short and not _may_be_purged(history, sends[0], inf)):
            yield Violation(inf, "lost among equal sends", (body,))


def find_late_deletes(history: History) -> Iterator[Violation]:
    """A FIFO message is not deleted under the consumer that holds it, which would let another have the next one."""
    deliveries = group_by(history.deliveries, lambda one: one.address)
    changes = group_by(history.changes, lambda change: change.of.address)
    sends = {send.body: send for send in history.sends}
    for address, deletes in group_by(history.deletes, lambda delete: delete.of.address).items():
        for delete in deletes:
            is_alone = all(one.of is delete.of or one.began > delete.ended for one in deletes)
            if not delete.queue.endswith(".fifo") or delete.ended == inf or not is_alone:
                continue
            for held in deliveries[address]:
                is_later = held.number != delete.of.number and delete.of.taken < held.taken <= delete.ended
                if is_later and _is_hidden(history, held, delete, changes[address]):
                    is_purged = _may_be_purged(history, sends[held.body], delete.ended)
                    was_gone = history.expired.get(held.body, inf) < delete.began  # so this delete removed nothing
                    if not is_purged and not was_gone and not _may_not_know(history, held, delete):
                        yield Violation(delete.ended, "deleted with an expired handle", (held.body,))


def _may_be_purged(history: History, send: Call, by_ms: float) -> bool:
    return any(one.queue == send.queue and one.ended >= send.began and one.began <= by_ms for one in history.purges)


def _may_not_know(history: History, delivery: Delivery, call: Call) -> bool:
    """Whether the call was made in another data centre, from which the delivery's had not heard yet."""
    if is_parted(history, call.began, delivery.ended):
        return True
    is_fifo = delivery.queue.endswith(".fifo")
    return call.datacenter != delivery.datacenter and not is_fifo and delivery.began < call.ended + GRACE_MS


def is_parted(history: History, began: float, ended: float) -> bool:
    """Whether the data centres were parted at some time between these, or were catching up."""
    return any(one.began <= ended and began <= one.ended + RETURN_MS for one in history.partitions)


def group_by(calls: Iterable, get_key) -> defaultdict:
    groups = defaultdict(list)
    for call in calls:
        groups[get_key(call)].append(call)
    return groups
