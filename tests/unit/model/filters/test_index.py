"""The index finds what testing every condition on every scalar finds, with far less work."""

import json
import sys
from contextlib import suppress
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cqs.errors import InvalidParameter
from cqs.model.filters import documents, parser, tables
from cqs.model.filters.conditions import ABSENT, EXISTS
from cqs.model.filters.index import PatternIndex
from cqs.util.steps import INLINE_COST_MAX
from tests.unit.model.filters.finding import find

SCALARS = [
    "",
    "a",
    "A",
    "ab",
    "ba",
    "aba",
    "10.0.0.1",
    "11.0.0.0",
    "::1",
    0,
    1,
    1.0,
    1.000001,
    2,
    10**30,
    True,
    False,
    None,
]
CONDITIONS = [
    *SCALARS,
    *({name: text} for name in ("prefix", "suffix", "equals-ignore-case", "anything-but") for text in ("", "a", "ab")),
    *({name: {"equals-ignore-case": text}} for name in ("prefix", "suffix") for text in ("", "A", "aB")),
    *({"wildcard": text} for text in ("*", "a*", "*a", "*a*", "a*b", "a")),
    *({"numeric": [sign, 1]} for sign in ("=", "<", "<=", ">", ">=")),
    {"numeric": [">", 0, "<", 2]},
    *({"anything-but": {name: ["a", "ba", "*b*"]}} for name in ("prefix", "suffix", "wildcard")),
    *[{"exists": True}, {"exists": False}] * 4,
    {"cidr": "10.0.0.0/8"},
    {"cidr": "::/0"},
]
KEYS = ["a", "b", "a.b"]


def draw_policy(rng, depth=0):
    policy = {}
    for key in rng.sample([*KEYS, "$or"] if depth < 2 else KEYS, rng.choice((1, 1, 2))):
        if key == "$or":
            policy[key] = [draw_policy(rng, depth + 1), draw_policy(rng, depth + 1)]
        elif depth < 2 and rng.random() < 0.3:
            policy[key] = draw_policy(rng, depth + 1)
        else:
            policy[key] = rng.sample(CONDITIONS, rng.randint(1, 2))
    return policy


def draw_value(rng, depth):
    if depth > 2 or rng.random() < 0.5:
        return rng.choice(SCALARS)
    if rng.random() < 0.5:
        return [draw_value(rng, depth + 1) for _ in range(rng.randint(0, 3))]
    return draw_object(rng, depth + 1)


def draw_object(rng, depth=0):
    return {key: draw_value(rng, depth) for key in rng.sample(KEYS, rng.randint(1, 3))}


def list_scalars(value):
    if isinstance(value, list):
        return [scalar for one in value for scalar in list_scalars(one)]
    return [] if isinstance(value, dict) else [value]


def holds(condition, scalars):
    return not any(map(EXISTS.test, scalars)) if condition is ABSENT else any(map(condition.test, scalars))


def matches(pattern, value):
    """The plain definition of a match."""
    if isinstance(value, list):
        return any(matches(pattern, one) for one in [o for o in value if o and isinstance(o, dict | list)] or [{}])
    members = value if isinstance(value, dict) else {}
    return (
        all(any(holds(one, list_scalars(members.get(key, []))) for one in leaf) for key, leaf in pattern.leaves.items())
        and all(matches(child, members.get(key)) for key, child in pattern.children.items())
        and (not pattern.alternatives or any(matches(one, members) for one in pattern.alternatives))
    )


@pytest.mark.parametrize("unsorted_max", [0, tables.UNSORTED_MAX])
@settings(max_examples=15)
@given(st.randoms(use_true_random=True))
def test_the_index_finds_what_trying_every_pattern_finds(unsorted_max, rng):
    patterns = {}
    for number in range(20):
        with suppress(InvalidParameter):
            patterns[number] = parser.parse(json.dumps(draw_policy(rng)), True)
    index = PatternIndex(patterns)
    for _ in range(20):
        document = documents.read_body(json.dumps(draw_object(rng)))
        with mock.patch.object(tables, "UNSORTED_MAX", unsorted_max):
            assert find(index, document) == [number for number, one in patterns.items() if matches(one, document)]


SHAPES = {
    "exact": (lambda n: {"a": [f"v{n}"]}, {"a": "v7"}),
    "prefix": (lambda n: {"a": [{"prefix": f"v{n}."}]}, {"a": "v7.x"}),
    "any case": (lambda n: {"a": [{"suffix": {"equals-ignore-case": f".v{n}"}}]}, {"a": "x.V7"}),
    "wildcard": (lambda n: {"a": [{"wildcard": f"*.v{n}"}]}, {"a": "x.v7"}),
    "number": (lambda n: {"a": [{"numeric": ["=", n]}]}, {"a": 7}),
    "own key": (lambda n: {f"k{n}": [{"exists": True}]}, {"k7": 1}),
    "shared first key": (lambda n: {"a": ["order"], "b": [n]}, {"a": "order", "b": 7}),
    "nested": (lambda n: {"a": {"b": ["order"], "c": {"d": [n]}}}, {"a": [{"b": "order", "c": {"d": 7}}]}),
    "or": (lambda n: {"$or": [{"a": [n]}, {"b": [n]}]}, {"b": 7}),
}


@pytest.mark.parametrize(("build", "document"), SHAPES.values(), ids=SHAPES)
def test_of_a_thousand_patterns_only_the_matching_one_is_tried(build, document):
    index = PatternIndex({number: parser.parse(json.dumps(build(number)), True) for number in range(1_000)})
    assert len(list(index.find(document, 1))) <= 4
    assert find(index, document) == [7]


NUMBERS = range(550)
ARRAYS = {
    "ranges": (lambda n: {"a": [{"numeric": [">", 548 + n]}]}, {"a": [*NUMBERS]}),
    "ranges in objects": (lambda n: {"a": {"b": [{"numeric": [">", 548 + n]}]}}, {"a": [{"b": n} for n in NUMBERS]}),
    "two ranges in objects": (
        lambda n: {"a": {"b": [{"numeric": [">", 100 + n]}], "c": [{"numeric": ["<", 102]}]}},
        {"a": [{"b": n, "c": n} for n in NUMBERS]},
    ),
    "networks": (lambda n: {"a": [{"cidr": f"10.{n}.0.0/16"}]}, {"a": [f"10.0.{n // 9}.{n % 9}" for n in NUMBERS]}),
    "prefixes": (lambda n: {"a": [{"prefix": "x" * (n + 1)}]}, {"a": [f"x{n}" for n in NUMBERS]}),
    "exclusions": (lambda n: {"a": [{"anything-but": [n, "ok" if n else ""]}]}, {"a": ["ok"] * len(NUMBERS)}),
}


@pytest.mark.parametrize(("build", "document"), ARRAYS.values(), ids=ARRAYS)
def test_the_work_for_an_array_is_the_sum_of_values_and_filters_and_not_their_product(build, document):
    index = PatternIndex({number: parser.parse(json.dumps(build(number)), True) for number in range(200)})
    events = []
    sys.setprofile(lambda _, event, __: events.append(event))
    try:
        found = find(index, document)
    finally:
        sys.setprofile(None)

    assert found == [0]
    assert events.count("call") < 40 * (len(NUMBERS) + len(index))


@pytest.mark.parametrize("end", ["prefix", "suffix"])
@pytest.mark.parametrize("others", [[], [{"exists": False}]], ids=["filed", "unfiled"])
def test_lowering_the_ends_of_a_long_text_many_times_leaves_the_event_loop(end, others):
    ends = [{end: {"equals-ignore-case": "x" * length}} for length in range(4_000, 4_050)]
    pattern = parser.parse(json.dumps({"a": ends + others}), True)

    assert sum(PatternIndex({0: pattern, 1: pattern}).find({"a": ["Σ" * 4_100, "b"]}, 2)) > INLINE_COST_MAX
