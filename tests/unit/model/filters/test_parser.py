"""Which policies are refused, and with which text."""

import json
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cqs.errors import InvalidParameter
from cqs.model.filters import conditions, documents, parser
from cqs.model.filters.tables import Table


def read_reason(policy, is_for_body=True):
    with pytest.raises(InvalidParameter) as refusal:
        parser.parse(policy if isinstance(policy, str) else json.dumps(policy), is_for_body)
    return str(refusal.value).removeprefix("Invalid parameter: ").removeprefix("FilterPolicy: ")


@pytest.mark.parametrize(
    ("policy", "reason"),
    [
        ("{a}", "failed to parse JSON."),
        ('{"a": [NaN]}', "failed to parse JSON."),
        ('{"a": [1e999]}', "failed to parse JSON."),
        ('{"a": [' + "9" * 100_000 + "]}", "failed to parse JSON."),
        ('{"a": ["\\ud800"]}', "failed to parse JSON."),
        ("[" * 200_000, "failed to parse JSON."),
        ("[]", "Filter policy must be a JSON object"),
        ("null", "Filter policy must be a JSON object"),
        ({"a": "x"}, '"a" must be an object or an array'),
        ({"a": {"suffix": "x"}}, '"suffix" must be an object or an array'),
        ({"a": []}, "Empty arrays are not allowed"),
        ({"a": {}}, "Empty objects are not allowed"),
        ({"$or": []}, "Empty arrays are not allowed"),
        ({"$or": [{"a": [1]}]}, "Unrecognized match type a"),
        ({"$or": [{"a": [1]}, {}]}, "Empty objects are not allowed"),
        ({"$or": [{"a": [1]}, {"b": 1}]}, '"b" must be an object or an array'),
        ({"a." * 50_000: [1]}, "nested deeper than 32 levels"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_malformed_policy_is_refused(policy, reason):
    assert read_reason(policy) == reason


NO_EXCLUSION = "Value of anything-but must be an array or single string/number value."


@pytest.mark.parametrize(
    ("condition", "reason"),
    [
        (["x"], "Match value must be String, number, true, false, or null"),
        ({}, "Empty objects are not allowed"),
        ({"like": "x"}, "Unrecognized match type like"),
        ({"prefix": "a", "suffix": "b"}, "Only one key allowed in match expression"),
        ({"prefix": 1}, "prefix match pattern must be a string"),
        ({"suffix": ["a"]}, "suffix match pattern must be a string"),
        ({"equals-ignore-case": None}, "equals-ignore-case match pattern must be a string"),
        ({"exists": "no"}, "exists match pattern must be either true or false."),
        ({"exists": 1}, "exists match pattern must be either true or false."),
        ({"cidr": 1}, "cidr match pattern must be a string"),
        ({"cidr": "10.0.0.0"}, "Malformed CIDR, one '/' required"),
        ({"cidr": "10.0.0.0/255.0.0.0"}, "Malformed CIDR, mask bits must be an integer"),
        ({"cidr": "10.0.0.256/8"}, "Nonstandard IP address: 10.0.0.256"),
        ({"cidr": "10.0.0.0/33"}, "Nonstandard IP address: 10.0.0.0"),
        ({"wildcard": 1}, "wildcard match pattern must be a string"),
        ({"wildcard": "a**"}, "Consecutive wildcard characters are not allowed"),
        ({"wildcard": "a\\b"}, "Invalid escape character in a wildcard pattern"),
        ({"wildcard": "a\\"}, "Invalid escape character in a wildcard pattern"),
        ({"wildcard": "*a*b*c*"}, "A wildcard pattern can not have more than 3 wildcards"),
        ({"anything-but": {"wildcard": "*a*b*c*"}}, "A wildcard pattern can not have more than 3 wildcards"),
        ({"anything-but": {"exists": True}}, "Unsupported anything-but pattern: exists"),
        ({"anything-but": {"prefix": False}}, "prefix match pattern must be a string"),
        ({"anything-but": {"prefix": []}}, "prefix match pattern must be a string"),
        ({"anything-but": []}, NO_EXCLUSION),
        ({"anything-but": [{"prefix": "a"}]}, NO_EXCLUSION),
        ({"numeric": 1}, "Value of numeric must be an array."),
        ({"numeric": []}, "Invalid member in numeric match: ]"),
        ({"numeric": [1, "<"]}, "Invalid member in numeric match: 1"),
        ({"numeric": ["!=", 1]}, "Unrecognized numeric range operator: !="),
        ({"numeric": ["=", "1"]}, "Value of equals must be numeric"),
        ({"numeric": [">", True]}, "Value of > must be numeric"),
        ({"numeric": [">="]}, "Value of >= must be numeric"),
        ({"numeric": [">", 1, "<="]}, "Value of <= must be numeric"),
        ({"numeric": [">", 1, 2]}, "Bad value in numeric range: 2"),
        ({"numeric": [">", 1, ">", 2]}, "Bad numeric range operator: >"),
        ({"numeric": ["<", 2, ">", 1]}, "Too many elements in numeric expression"),
        ({"numeric": [">", 1, "<", 3, "<", 2]}, "Too many terms in numeric range expression"),
        ({"numeric": [">=", 1, "<=", 1]}, "Bottom must be less than top"),
        ({"numeric": ["<", 10**9 + 1]}, "Value of < must be between -1000000000 and 1000000000, inclusive"),
        ({"numeric": [">", -(10**400)]}, "Value of > must be between -1000000000 and 1000000000, inclusive"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_malformed_condition_is_refused(condition, reason):
    assert read_reason({"a": [condition]}) == reason


def values(count):
    return list(range(count))


def keys(count):
    return {f"k{number}": [1] for number in range(count)}


def nest(levels):
    return {"a": nest(levels - 1)} if levels else [1]


KEYS, COMPLEX = "Filter policy can not have more than 5 keys", "Filter policy is too complex"
LIMITS = {
    "keys": (keys, 5, KEYS),
    "only leaves are keys": (lambda n: {"a": keys(n - 1), "b": [1]}, 5, KEYS),
    "keys of an alternative": (lambda n: {"a": [1], "$or": [keys(n), {"b": [1]}]}, 4, KEYS),
    "values": (lambda n: {"a": values(n)}, 150, COMPLEX),
    "values multiply": (lambda n: {"a": values(n), "b": values(10), "c": values(3)}, 5, COMPLEX),
    "depth multiplies": (lambda n: {"a": {"b": {"c": values(n)}}, "d": {"e": values(5)}}, 5, COMPLEX),
    "dots do not": (lambda n: {"a.b": values(n)}, 150, COMPLEX),
    "alternatives add up": (lambda n: {"a": values(10), "$or": [{"b": values(n)}, {"c": values(5)}]}, 10, COMPLEX),
    "wildcards": (lambda n: {"a": [{"wildcard": "a*"}] * n}, 10, COMPLEX),
    "three wildcards": (lambda n: {"a": [{"wildcard": "*a*b*"}] * n}, 3, COMPLEX),
    "exclusions": (lambda n: {"a": [{"anything-but": "a"}] * n}, 10, COMPLEX),
    "points add up": (lambda n: {"a": [{"wildcard": "a*"}] * n, "b": [{"wildcard": "a*"}] * 6}, 8, COMPLEX),
    "depth": (nest, documents.DEPTH_MAX - 1, "nested deeper than 32 levels"),
    "size": (lambda n: {"a": ["x" * (n - 11)]}, 262_144, "Filter policy can not be larger than 262144 bytes"),
}


@pytest.mark.parametrize(("build", "most", "reason"), LIMITS.values(), ids=LIMITS)
def test_a_policy_may_reach_a_limit_but_not_pass_it(build, most, reason):
    assert parser.parse(json.dumps(build(most)), True)
    assert read_reason(build(most + 1)) == reason


@pytest.mark.parametrize("policy", [{"a": {"b": [1]}}, {"$or": [{"a": [1]}, {"b": {"c": [1]}}]}])
def test_only_a_policy_for_the_body_may_be_nested(policy):
    assert parser.parse(json.dumps(policy), True)
    assert read_reason(policy, False) == "Filter policy scope MessageAttributes does not support nested filter policy"


def test_an_empty_object_is_no_policy():
    assert parser.parse(" {} ", False) is None


def test_a_reason_quotes_only_the_start_of_a_long_name():
    assert len(read_reason({"a": [{"x" * 100_000: 1}]})) == parser.REASON_MAX


def test_policies_are_cached_up_to_a_total_size():
    first = parser.parse('{"a": ["first"]}', False)
    assert parser.parse('{"a": ["first"]}', False) is first
    for number in range(parser.CACHED_CHARACTERS_MAX // 200_000 + 2):
        parser.parse(json.dumps({"a": [str(number) * 200_000]}), False)
    assert parser.parse('{"a": ["first"]}', False) is not first


WORDS = st.sampled_from([*conditions.OPERATORS, "$or", "a", "a.b", "", "<", ">", "=", "*", "\\", "::/0", "1/²"])
JSON = st.recursive(
    WORDS | st.sampled_from([None, True, 0, -1.5, 1e308, 10**400]),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(WORDS, inner, max_size=2),
    max_leaves=6,
)


@settings(max_examples=50)
@given(JSON, JSON)
def test_any_json_is_refused_or_gives_a_pattern_that_answers(value, body):
    for policy in (value, {"a": value}, *({"a": [{name: value}]} for name in conditions.OPERATORS)):
        with suppress(InvalidParameter):
            pattern = parser.parse(json.dumps(policy), True)
            table = Table([documents.read_body(json.dumps({"a": body}))])
            assert pattern is None or pattern.matches(table) in (True, False)
