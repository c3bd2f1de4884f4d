"""Addresses only increase, sort as texts, and contain time and row."""

from __future__ import annotations

import random

from hypothesis import given
from hypothesis import strategies as st

from cqs import ids
from cqs.testing.clock import ManualClock

_ADDRESSES = st.integers(0, (1 << 122) - 1)


@given(_ADDRESSES, _ADDRESSES)
def test_texts_sort_as_addresses_do_and_say_the_same(first: int, second: int) -> None:
    assert ids.parse(ids.text_of(first)) == first
    assert (ids.text_of(first) < ids.text_of(second)) == (first < second)


@given(_ADDRESSES)
def test_parts_make_the_whole_again(address: int) -> None:
    assert ids.pack(ids.key_of(address), ids.tail_of(address)) == address
    assert ids.ms_of(address) == ids.key_of(address) >> ids.COUNTER_BITS


def test_texts_of_others_are_not_addresses() -> None:
    good = ids.text_of(1 << 100)
    for text in ("", good.upper() if good.upper() != good else "X", good[:-1], good + "0", good.replace("-8", "-4", 1)):
        assert ids.parse(text) is None


def test_addresses_grow_though_the_clock_steps_back_or_stands_still() -> None:
    clock = ManualClock()
    addresses = ids.Addresses(clock, random.Random(1))
    given_out = []
    for step_ms in (0, 0, 5, -1_000, 0, 2_000):
        clock.set_ms(clock.now_ms() + step_ms)
        given_out.append(addresses.next(100))

    assert given_out == sorted(set(given_out))
    assert ids.ms_of(given_out[-1]) == clock.now_ms()


def test_addresses_start_above_what_is_stored() -> None:
    clock = ManualClock()
    stored = ids.Addresses(clock, random.Random(1)).next()
    clock.set_ms(clock.now_ms() - 60_000)
    addresses = ids.Addresses(clock, random.Random(2))

    addresses.raise_above(stored)

    assert addresses.next() > stored


def test_two_processes_never_meet_in_the_same_millisecond() -> None:
    clock = ManualClock()
    one, two = (ids.Addresses(clock, random.Random(seed)) for seed in (1, 2))

    assert not {one.next(4) for _ in range(100)} & {two.next(4) for _ in range(100)}


def test_sends_of_one_moment_share_a_row_and_others_spread() -> None:
    clock = ManualClock()
    addresses = ids.Addresses(clock, random.Random(1))

    together = {ids.row_of(addresses.next(100)) for _ in range(50)}
    spread = set()
    for _ in range(200):
        clock.advance_ms(ids.ROW_MS)
        spread.add(ids.row_of(addresses.next(100)))

    assert len(together) == 1
    assert len(spread) > 50
    assert max(spread) < 100


def test_the_common_row_is_the_same_in_every_process_and_all_rows_take_turns() -> None:
    clock = ManualClock()
    nodes = [ids.Addresses(clock, random.Random(seed)) for seed in (1, 2, 3)]
    turns = []
    for _ in range(100):
        clock.advance_ms(ids.COMMON_ROW_MS)
        turns.append({ids.row_of(one) for node in nodes for one in node.take(3, 100, is_common=True)})

    assert sorted(map(list, turns)) == [[row] for row in range(100)]


def test_an_address_in_the_common_row_differs_only_by_its_row() -> None:
    common, random_ = (ids.Addresses(ManualClock(), random.Random(1)) for _ in range(2))

    pairs = zip(common.take(3, 100, is_common=True), random_.take(3, 100), strict=True)

    assert all(0 < (one ^ other) >> ids.INCARNATION_BITS < 1 << ids.ROW_BITS for one, other in pairs)
    assert common.next() == random_.next()


@given(st.lists(st.tuples(st.integers(1, 1 << 47), st.integers(-5, 5), st.integers(0, (1 << 60) - 1))))
def test_texts_of_batches_are_those_of_their_addresses(starts: list[tuple[int, int, int]]) -> None:
    """Also where the counter carries into the first third of the text."""
    addresses = [ids.pack((high << 14) + low + step, tail) for high, low, tail in starts for step in range(4)]

    assert ids.texts_of(addresses) == list(map(ids.text_of, addresses))
    assert ids.joined_texts(addresses, '","') == '","'.join(map(ids.text_of, addresses))


def test_addresses_taken_together_are_those_taken_one_by_one() -> None:
    together, single = (ids.Addresses(ManualClock(), random.Random(1)) for _ in range(2))

    taken = [*together.take(10, 100), *together.take(1, 100), together.next(100)]

    assert taken == [single.next(100) for _ in range(12)]
