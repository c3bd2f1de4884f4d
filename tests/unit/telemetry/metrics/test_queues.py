"""The slots for queues in metrics: bounded and stable, and counters never decrease."""

from collections.abc import Sequence

from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue
from cqs.telemetry.metrics.listener import MetricsListener
from cqs.telemetry.metrics.queues import IDLE_KEPT_MS, QueueTable


def queue_of(name: str, uid: int, account: str = "000000000000") -> Queue:
    return Queue(account=account, name=name, region="us-east-1", uid=uid, created_ms=1, modified_ms=1)


def message_of(body: str, *attributes: Attribute, source_arn: str | None = None) -> Message:
    return Message(address=1, body=body, sent_ms=1, attributes=attributes, source_arn=source_arn)


def table_with(*names: str, places: int = 500, patterns: Sequence[str] = ()) -> QueueTable:
    table = QueueTable(places, patterns)
    for uid, name in enumerate(names, 1):
        table.meet(queue_of(name, uid))
    return table


def review(table: QueueTable, living: Sequence[Queue], now_ms: int, held: Sequence[Queue] = ()) -> None:
    table.review({queue.key: 1 for queue in held}, {queue.key for queue in living}.__contains__, now_ms)


def names(table: QueueTable) -> list[str]:
    return [stats.name for stats in table]


def test_queues_that_come_late_count_in_other() -> None:
    table = table_with("a", "b", "c", places=2)

    table.meet(queue_of("c", 3)).sent += 4
    table.meet(queue_of("a", 1)).sent += 1

    assert names(table) == ["a", "b"]
    assert table.other.sent == 4
    assert table.total("sent") == 5


def test_half_of_the_places_wait_for_queues_that_match_a_pattern() -> None:
    table = table_with("a", "b", "c", "orders-1", "orders-2", "orders-3", places=4, patterns=["orders-*"])

    assert names(table) == ["a", "b", "orders-1", "orders-2"]


def test_wanted_queue_may_take_any_place() -> None:
    assert names(table_with("orders-1", "orders-2", "orders-3", places=4, patterns=["orders-*"])) == [
        "orders-1",
        "orders-2",
        "orders-3",
    ]


def test_namesake_of_a_deleted_queue_counts_on() -> None:
    table = table_with("a")
    table.meet(queue_of("a", 1)).sent += 3

    review(table, [], 1_000)
    table.meet(queue_of("a", 2)).sent += 1

    assert [(stats.name, stats.sent) for stats in table] == [("a", 4)]


def test_same_name_in_two_accounts_is_two_queues() -> None:
    table = table_with("a")

    table.meet(queue_of("a", 2, account="111122223333"))

    assert len(table) == 2


def test_deleted_queue_keeps_its_place_while_nobody_needs_it() -> None:
    table = table_with("a", places=2)

    review(table, [], 1_000)
    review(table, [queue_of("b", 2)], 1_000 + IDLE_KEPT_MS)
    table.meet(queue_of("b", 2))

    assert names(table) == ["a", "b"]


def test_place_of_a_queue_gone_for_long_is_given_away_and_its_counts_stay_in_the_total() -> None:
    table = table_with("a", "b", places=2)
    table.meet(queue_of("a", 1)).sent += 5
    living = queue_of("b", 2)
    review(table, [living], 1_000)

    early = table.meet(queue_of("c", 3))
    review(table, [living], 1_000 + IDLE_KEPT_MS)
    late = table.meet(queue_of("d", 4))

    assert early is table.other
    assert late.name == "d"
    assert names(table) == ["b", "d"]
    assert table.total("sent") == 5
    assert table.other.sent == 0


def test_uids_of_deleted_queues_are_forgotten() -> None:
    table = table_with("a", "b", "c", places=1)

    review(table, [], 1_000)

    assert not table.in_use


def test_only_a_queue_without_messages_and_traffic_gives_up_its_place() -> None:
    table = table_with("full", "busy", "woken", "idle", "late", "later", places=4)
    living = full, busy, woken, _, late, later = [
        queue_of(name, uid) for uid, name in enumerate([*names(table), "late", "later"], 1)
    ]
    review(table, living, 1_000)
    assert table.meet(late).name == table.other.name

    table.meet(busy)
    review(table, living, 1_000 + IDLE_KEPT_MS, held=[full])
    table.meet(woken)

    assert table.meet(late).name == "late"
    assert table.meet(later) is table.other
    assert names(table) == ["full", "busy", "woken", "late"]


def test_idle_queue_takes_only_the_place_of_a_deleted_one() -> None:
    table, living = table_with("a", "gone", places=2), [queue_of(name, uid) for uid, name in enumerate("abc", 3)]
    for now_ms in (1_000, 1_000 + IDLE_KEPT_MS):
        review(table, living, now_ms)

    for queue in living:
        table.offer(queue.key, {one.key for one in living}.__contains__)

    assert names(table) == ["a", "b"]


def test_reserved_places_stay_reserved_while_they_are_spare() -> None:
    table = table_with("a", "orders-1", places=2, patterns=["orders-*"])
    living = [queue_of("a", 1), queue_of("orders-1", 2)]
    for now_ms in (1_000, 1_000 + IDLE_KEPT_MS):
        review(table, living, now_ms, held=living[:1])

    assert table.meet(queue_of("b", 3)) is table.other
    assert table.meet(queue_of("orders-2", 4)).name == "orders-2"


def test_sizes_count_attributes_and_bytes() -> None:
    table = QueueTable()
    listener = MetricsListener(table)
    queue = queue_of("a", 1)

    listener.sent(queue, [message_of("x"), message_of("x" * 1_024), message_of("x" * 1_025), message_of("é")])
    listener.sent(queue, [message_of("x", Attribute("name", "String", b"value"))])

    stats = table.meet(queue)
    assert stats.sent == 5
    assert stats.sizes.total == 1 + 1_024 + 1_025 + 2 + 1 + len("nameStringvalue")
    assert stats.sizes.counts == [4, 1, 0, 0, 0, 0, 0]


def test_dead_letters_and_moved_messages_are_told_apart() -> None:
    table = QueueTable()
    listener = MetricsListener(table)
    source, target = queue_of("a", 1), queue_of("b", 2)

    listener.moved(source, target, [(1, message_of("x", source_arn=source.arn)), (2, message_of("y"))])

    assert (table.meet(source).dead_lettered, table.meet(source).redriven, table.meet(target).arrived) == (1, 1, 2)


def test_the_deepest_and_the_busiest_get_series_among_reply_queues_and_no_count_is_lost() -> None:
    replies = [queue_of(f"reply-{uid}", uid) for uid in range(5_000)]
    deep, busy, table = queue_of("deep", 5_001), queue_of("busy", 5_002), QueueTable()
    held = {queue.key: 1 for queue in replies} | {deep.key: 300}
    for queue in replies:
        table.meet(queue).sent += 1
    seen, others = [], []

    for now_ms in range(0, 30_000, 5_000):
        table.review(held, lambda _: True, now_ms)
        seen.append(set(names(table)))
        others.append(table.other.sent)
        table.meet(busy).sent += 50
        for queue in replies:
            table.meet(queue).empty_receives += 1

    assert "deep" in seen[0]
    assert {"deep", "busy"} < seen[2] == seen[-1]
    assert len(table) == 500
    assert others == [4_500, 4_550, 4_600, 4_600, 4_600, 4_600]
    assert table.total("sent") == 5_000 + 6 * 50


def test_similar_queues_never_trade_places_and_a_former_backlog_fades() -> None:
    table, a, b = table_with("a", places=1), queue_of("a", 1).key, queue_of("b", 2).key

    for turn in range(20):
        table.review({a: 100, b: 190} if turn % 2 == 0 else {a: 1, b: 190}, lambda _: True, turn * 5_000)
        assert names(table) == ["a"]

    table.review({a: 1, b: 190}, lambda _: True, IDLE_KEPT_MS)
    assert names(table) == ["b"]


def test_a_queue_that_matches_a_pattern_keeps_its_place_against_a_deeper_one() -> None:
    table = table_with("orders-1", "a", places=2, patterns=["orders-*"])

    table.review({queue_of(name, 3).key: 500 for name in "bc"}, lambda _: True, 0)

    assert names(table) == ["orders-1", "b"]
