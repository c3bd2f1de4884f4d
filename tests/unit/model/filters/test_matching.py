"""Which bodies and attributes a policy matches."""

import json

import pytest

from cqs.model.filters import documents, parser
from cqs.model.filters.index import PatternIndex
from cqs.model.message import Attribute
from tests.unit.model.filters.finding import find


def matches_body(policy, body):
    index = PatternIndex({0: parser.parse(json.dumps(policy), True)})
    return find(index, documents.read_body(body if isinstance(body, str) else json.dumps(body))) == [0]


def matches_attributes(policy, **attributes):
    given = [Attribute(name, kind, value.encode()) for name, (kind, value) in attributes.items()]
    return find(PatternIndex({0: parser.parse(json.dumps(policy), False)}), documents.read_attributes(given)) == [0]


CONDITIONS = [
    ("red", ["red", ["blue", "red"], [["red"]]], ["Red", "reds", "", None, [], {"red": "red"}]),
    ("", [""], [None, "a"]),
    ("1", ["1"], [1]),
    (1, [1, 1.0], ["1", True, 2]),
    (0, [0, -0.0], [False, None, ""]),
    (True, [True], [1, "true", False]),
    (None, [None], ["null", "", 0, False]),
    ({"prefix": "ba"}, ["ba", "bar"], ["b", "Bar", "aba", 1, None]),
    ({"prefix": ""}, ["", "a"], [1, None]),
    ({"suffix": "ar"}, ["ar", "bar"], ["r", "arb", "bAR", 1]),
    ({"suffix": ""}, ["", "a"], [1]),
    ({"prefix": {"equals-ignore-case": "Té"}}, ["té", "TÉa", [1, "tÉ"]], ["t", "ate", "até", 1]),
    ({"suffix": {"equals-ignore-case": ".Png"}}, [".png", "a.PNG"], ["png", "a.png ", None]),
    ({"equals-ignore-case": "Café"}, ["CAFÉ", "café"], ["cafe", "cafés", 1]),
    ({"anything-but": "red"}, ["blue", "Red", 1, ["red", "blue"]], ["red", ["red"], []]),
    ({"anything-but": ["a", "b"]}, ["c", ["a", "c"]], ["a", "b", ["a", "b"]]),
    ({"anything-but": [1, 500]}, [2, "1", True, [1, 50]], [1, 1.0, [1, 500]]),
    ({"anything-but": {"prefix": "a-"}}, ["b-a-", "a"], ["a-", "a-b"]),
    ({"anything-but": {"suffix": ".png"}}, ["a.jpg"], ["a.png"]),
    ({"anything-but": {"suffix": [".png", ".gif"]}}, ["a.jpg"], ["a.png", "a.gif"]),
    ({"anything-but": {"equals-ignore-case": "a"}}, ["b"], ["a", "A"]),
    ({"anything-but": {"wildcard": "*/lib/*"}}, ["/usr/bin/a"], ["/usr/lib/a"]),
    ({"numeric": ["=", 301.5]}, [301.5, 3.015e2, 301.500001], [301.50001, "301.5", None]),
    ({"numeric": ["=", 1]}, [1, 1.0], [True, 10**400]),
    ({"numeric": ["<", 0]}, [-1, -0.00001, -(10**400)], [0, 1, False, "-1"]),
    ({"numeric": ["<=", 0]}, [0, -1], [0.00001]),
    ({"numeric": [">", -1e9]}, [0, 1e300], [-1e9]),
    ({"numeric": [">=", 1e9]}, [10**9], [10**9 - 1]),
    ({"numeric": [">", 1_800_000_000_000]}, [1_800_000_000_001, 1.9e12], [1_800_000_000_000, 10**9]),
    ({"numeric": [">", 0, "<=", 150]}, [0.1, 150, [-1, 7]], [0, 150.1, [-1, 151]]),
    ({"numeric": [">=", 0, "<", 150]}, [0, 149.99999], [-0.1, 150]),
    ({"exists": True}, ["a", 0, False, ["a"], None, ""], [[], {"b": 1}]),
    ({"exists": False}, [[], {"b": 1}], ["a", 0, False, ["a"], None, ""]),
    ({"cidr": "10.0.0.0/24"}, ["10.0.0.0", "10.0.0.255"], ["10.0.1.0", "10.0.0", "::1", "a", 167772161]),
    ({"cidr": "10.0.0.7/24"}, ["10.0.0.1"], ["10.0.1.7"]),
    ({"cidr": "10.0.0.7/32"}, ["10.0.0.7"], ["10.0.0.6"]),
    ({"anything-but": [1, "a"]}, [2, "1"], [1, "a"]),
    ({"cidr": "2001:db8::/32"}, ["2001:DB8::1"], ["2001:db9::1", "10.0.0.1"]),
    ({"wildcard": "*"}, ["", "a\nb"], [1, None]),
    ({"wildcard": "a"}, ["a"], ["ab"]),
    ({"wildcard": "*.txt"}, [".txt", "a.txt"], ["atxt", "a.txt2"]),
    ({"wildcard": "ab*ba"}, ["abba", "ab-ba"], ["aba", "ab"]),
    ({"wildcard": "a*b*b*c"}, ["abbc", "a-b-b-c"], ["abc", "abcb"]),
    ({"wildcard": "*ab*b"}, ["abb"], ["ab"]),
    ({"wildcard": r"a\**\\"}, ["a*\\", "a*b\\"], ["ab\\", "a*"]),
]


@pytest.mark.parametrize(("condition", "matching", "others"), CONDITIONS, ids=[str(row[0]) for row in CONDITIONS])
def test_a_condition_matches_these_values_and_not_those(condition, matching, others):
    policy = {"a": [condition]}
    assert [one for one in matching if not matches_body(policy, {"a": one})] == []
    assert [one for one in others if matches_body(policy, {"a": one})] == []
    assert matches_body(policy, {"other": 1}) == (condition == {"exists": False})


ABSENT = [{"exists": False}]
POLICIES = {
    "keys are joined by and, values by or": (
        {"a": [1, 2], "b": ["x"]},
        [{"a": 1, "b": "x"}, {"a": 2, "b": "x", "c": 0}],
        [{"a": 1}, {"a": 3, "b": "x"}, {"A": 1, "b": "x"}],
    ),
    "a value or none": ({"a": [1, *ABSENT]}, [{"a": 1}, {"b": 1}], [{"a": 2}, {}]),
    "nested": (
        {"a": {"b": {"c": [1]}}},
        [{"a": {"b": {"c": 1}}}, {"a": [{"b": [[{"c": [0, 1]}]]}]}],
        [{"c": 1}, {"a": {"c": 1}}, {"a": {"b": 1}}, {"a": {"b": {"c": {"d": 1}}}}, {"a": []}],
    ),
    "one object of an array has to match whole": (
        {"a": {"b": [1], "c": [2]}},
        [{"a": [{"b": 0}, {"b": 1, "c": 2}]}],
        [{"a": [{"b": 1}, {"c": 2}]}],
    ),
    "absent below": (
        {"a": {"b": ABSENT}},
        [{"x": 1}, {"a": 1}, {"a": []}, {"a": {"c": 1}}],
        [{"a": {"b": 1}}, {"a": [{"b": 1}, 5, []]}],
    ),
    "a dot in the policy": (
        {"a.b.c": [1]},
        [{"a": {"b": {"c": 1}}}, {"a.b.c": 1}, {"a.b": {"c": 1}}, {"a": [{"b.c": 1}]}, {"a": 0, "a.b.c": 1}],
        [{"a": {"b": {"c": 2}}}, {"a.b": 1}, {"a.b.c.d": 1}],
    ),
    "a dot in the body": (
        {"a": {"b": [1], "c": [2]}},
        [{"a.b": 1, "a.c": 2}, {"a.b": 1, "a": {"c": 2}}],
        [{"a.b": 1}],
    ),
    "dots into one array": ({"a.b": [1], "a.c": [2]}, [{"a": [{"b": 1, "c": 2}]}], [{"a": [{"b": 1}, {"c": 2}]}]),
    "a key, and a dot after it": ({"a": [1], "a.b": [2]}, [{"a": 1, "a.b": 2}], [{"a": 1}, {"a.b": 2}]),
    "or": (
        {"a": [1], "$or": [{"b": [1]}, {"c": [1], "d": [1]}]},
        [{"a": 1, "b": 1}, {"a": 1, "c": 1, "d": 1}],
        [{"a": 1}, {"b": 1}, {"a": 1, "c": 1}],
    ),
    "or within or": (
        {"$or": [{"a": [1]}, {"b": [1], "$or": [{"c": [1]}, {"d": ABSENT}]}]},
        [{"a": 1}, {"b": 1}, {"b": 1, "c": 1, "d": 1}],
        [{"b": 1, "d": 1}, {"c": 1}],
    ),
    "or below a key": (
        {"a": {"$or": [{"b": [1]}, {"c.d": [1]}]}},
        [{"a": {"b": 1}}, {"a": {"c": {"d": 1}}}],
        [{"b": 1}],
    ),
    "or of values is a key": ({"$or": ["x", "y"]}, [{"$or": "y"}], [{"x": "y"}]),
    "or of operators is a key": ({"$or": [{"numeric": [">", 1]}, {"prefix": "a"}]}, [{"$or": 2}], [{"prefix": "a"}]),
}


@pytest.mark.parametrize(("policy", "matching", "others"), POLICIES.values(), ids=POLICIES)
def test_a_policy_matches_these_bodies_and_not_those(policy, matching, others):
    assert [one for one in matching if not matches_body(policy, one)] == []
    assert [one for one in others if matches_body(policy, one)] == []


@pytest.mark.parametrize(
    ("condition", "kind", "value", "is_match"),
    [
        ("red", "String", "red", True),
        ("red", "String.custom", "red", True),
        ("red", "Binary", "red", False),
        ({"exists": True}, "Binary", "red", False),
        ({"exists": False}, "Binary", "red", True),
        ("red", "String", '["red"]', False),
        ("red", "String.Array", '["blue", "red"]', True),
        ({"anything-but": "red"}, "String", '["blue"]', False),
        ({"anything-but": "red"}, "String", "[1]", True),
        ('a 7" disc', "String", 'a 7" disc', False),
        ('a 7" disc', "String", r"a 7\" disc", True),
        (r"a 7\" disc", "String", r"a 7\" disc", False),
        (r"C:\temp", "String", r"C:\temp", True),
        ("red", "String.Array", '"red"', True),
        ("red", "String.Array", "red", False),
        ("red", "String.Array", '[["red"]]', False),
        ({"exists": True}, "String.Array", '["red"', False),
        ({"exists": False}, "String.Array", '["red"', True),
        ({"exists": True}, "String.Array", "[" * 5_000, False),
        ({"anything-but": "red"}, "String.Array", '["red"]', False),
        ({"numeric": [">", 5]}, "String.Array", "[1, 7]", True),
        (True, "String.Array", "[null, true]", True),
        (5, "String", "5", False),
        ("5", "Number", "5", False),
        (5, "Number", "+5.0", True),
        (5, "Number.int", "0" * 5_000 + "5", True),
        (2**53 + 1, "Number", str(2**53 + 1), True),
        (2**53, "Number", str(2**53 + 1), False),
        ({"numeric": ["=", 301.5]}, "Number", "3.015e2", True),
        ({"numeric": [">", 0]}, "Number", "1e999", True),
    ],
    ids=lambda value: str(value)[:30],
)
def test_an_attribute_is_read_by_its_type(condition, kind, value, is_match):
    assert matches_attributes({"a": [condition]}, a=(kind, value), other=("String", "x")) == is_match


def test_a_dot_in_an_attributes_name_is_a_character():
    assert matches_attributes({"a.b": ["x"]}, **{"a.b": ("String", "x")})


def test_a_message_without_attributes_matches_no_policy():
    assert not matches_attributes({"a": ABSENT})


def nest(levels):
    return '{"a": 1, "b": ' + "[" * (levels - 1) + "]" * (levels - 1) + "}"


@pytest.mark.parametrize(
    "body",
    [
        *("", "text", '"text"', "1", "null", "{}", '[{"a": 1}]', '{"a": 1', '{"a": 1} x', "\ud800", '{"a": "\\ud800"}'),
        *('{"a": NaN}', '{"a": 1e999}', '{"a": ' + "9" * 100_000 + "}"),
        *(nest(documents.DEPTH_MAX + 1), nest(100_000), '{"a":' * 100_000),
    ],
    ids=lambda body: ascii(body[:20]),
)
def test_a_body_that_is_no_readable_object_matches_nothing(body):
    assert not matches_body({"a": [{"exists": True}, *ABSENT]}, body)


def test_a_body_may_be_as_deep_as_the_limit_and_have_any_number_of_dots():
    assert matches_body({"a": [1]}, nest(documents.DEPTH_MAX))
    assert matches_body({"a": [1]}, {"a": 1, "b." * 50_000: 1})
