"""The pool's sorted set agrees with a sorted list, whatever its chunks are."""

import random

import pytest

from cqs.cache.memory import sorted_set


@pytest.mark.parametrize("chunk_max", [2, 5, 1_000])
def test_it_agrees_with_a_list_while_it_grows_and_empties(monkeypatch, chunk_max):
    monkeypatch.setattr(sorted_set, "CHUNK_MAX", chunk_max)
    rng, tested, model = random.Random(chunk_max), sorted_set.SortedSet(), set()

    def draw(length):
        return bytes(rng.choices(b"\0abc", k=length))

    for step in range(3_000):
        item = draw(rng.randint(1, 4))
        if step % 1_000 >= 500 and model:
            item = rng.choice(sorted(model))
        (tested.remove if item in model else tested.add)(item)
        model ^= {item}

        prefix, after = draw(rng.randint(0, 2)), draw(rng.randint(0, 3))
        within = sorted(one for one in model if one.startswith(prefix))
        later = [one for one in within if one > after]
        assert (len(tested), tested.count(prefix)) == (len(model), len(within))
        assert tested.first(prefix, after) == next(iter(later), None)
        assert tested.page(prefix, after, 7) == later[:7]


@pytest.mark.parametrize("absent", [b"a", b"c", b"e"])
def test_removing_what_is_not_there_changes_nothing(absent):
    tested = sorted_set.SortedSet()
    tested.add(b"b")
    tested.add(b"d")

    with pytest.raises(LookupError):
        tested.remove(absent)

    assert (len(tested), tested.page(b"", b"", 9)) == (2, [b"b", b"d"])
