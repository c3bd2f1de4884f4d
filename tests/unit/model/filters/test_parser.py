"""Which policies are refused, and with which text."""

import json
import sys
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cqs.errors import InvalidParameter
from cqs.model.filters import conditions, documents, mistakes, parser
from cqs.model.filters.tables import Table


def read_reason(policy, is_for_body=True):
    with pytest.raises(InvalidParameter) as refusal:
        parser.parse(policy if isinstance(policy, str) else json.dumps(policy), is_for_body)
    return refusal.value.reason.removeprefix("FilterPolicy: ").partition(mistakes.PLACE)[0]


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
        ({"$or": [{"a": [1]}]}, "There must have at least 2 Objects in $or relationship."),
        ({"$or": [{"a": [1]}, {}]}, "Empty objects are not allowed"),
        ({"$or": [{"a": [1]}, {"b": 1}]}, '"b" must be an object or an array'),
        ({"a." * 50_000: [1]}, "nested deeper than 32 levels"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_malformed_policy_is_refused(policy, reason):
    assert read_reason(policy) == reason


MIXED = "Inside anything but list, either all values are number or string, mixed type is not supported"
POINTS = "Wildcard complexity too high"
STARS = f"{POINTS}: pattern exceeds maximum allowed wildcards"
LARGEST = f"-{sys.float_info.max} and {sys.float_info.max}"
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
        ({"cidr": "10.0.0.0/33"}, "IPv4 mask bits must be < 32"),
        ({"wildcard": 1}, "wildcard match pattern must be a string"),
        ({"wildcard": "a**"}, "Consecutive wildcard characters are not allowed"),
        ({"wildcard": "a\\b"}, "Invalid escape character in a wildcard pattern"),
        ({"wildcard": "a\\"}, "Invalid escape character in a wildcard pattern"),
        ({"wildcard": "*a*b*c*"}, STARS),
        ({"anything-but": {"wildcard": "*a*b*c*"}}, STARS),
        ({"anything-but": {"exists": True}}, "Unsupported anything-but pattern: exists"),
        ({"anything-but": {"prefix": False}}, "prefix/suffix match pattern must be a string"),
        ({"anything-but": {"prefix": []}}, "prefix/suffix match pattern must be a string"),
        ({"anything-but": {"suffix": {"equals-ignore-case": "a"}}}, "prefix/suffix match pattern must be a string"),
        ({"prefix": {"equals-ignore-case": 1}}, "equals-ignore-case match pattern must be a string"),
        ({"anything-but": []}, MIXED),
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
        ({"numeric": [">", -(10**400)]}, f"Value of > must be between {LARGEST}, inclusive"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_malformed_condition_is_refused(condition, reason):
    assert read_reason({"a": [condition]}) == reason


@pytest.mark.parametrize(
    ("condition", "reason"),
    [
        ({"cidr": "10.0.0.7/32"}, "IPv4 mask bits must be < 32"),
        ({"cidr": "::1/128"}, "IPv6 mask bits must be < 128"),
        ({"anything-but": [1, "a"]}, MIXED),
    ],
)
def test_some_conditions_are_refused_only_in_a_new_policy(condition, reason):
    text = json.dumps({"a": {"$or": [{"b": [1]}, {"c": [condition]}]}})
    assert parser.parse(text, True)
    with pytest.raises(InvalidParameter, match=reason):
        parser.check_new(text)


@pytest.mark.parametrize(
    "marked",
    [
        '{"é":[1],"b":"^x"}',
        '{"a":{"b":12^}}',
        '{"a":[1,{"like":[^1]}]}',
        '{"a":[{"exists":null^}]}',
        '{"a":[{"anything-but":{"cidr":"^::/0"}}]}',
        '{"a":[{"anything-but":{"prefix":["a",10^]}}]}',
        '{"a":[{"anything-but":[1,"a"]^}]}',
        '{"a":[{"numeric":["<>",10^]}]}',
        '{"a":[{"numeric":[">"]^}]}',
        '{"a":[{"numeric":[">",1,"<","^2"]}]}',
        '{"a":[{"numeric":[">",1,">"^,2]}]}',
        '{"a":[{"numeric":[">",2,"<",1]^}]}',
        '{"$or":[{"a":[1]}]^}',
        '{"$or":[{"a":[1]},{"b":[]^}]}',
    ],
)
def test_a_refusal_quotes_the_policy_without_spaces_and_gives_the_column(marked):
    text = marked.replace("^", "")
    with pytest.raises(InvalidParameter) as refusal:
        parser.check_new(json.dumps(json.loads(text), indent=2))
    assert refusal.value.text.endswith(f'\n at [Source: (String)"{text}"; line: 1, column: {marked.index("^") + 1}]')


def test_a_refusal_quotes_only_the_start_of_a_long_policy():
    with pytest.raises(InvalidParameter, match=r'x"\[truncated 508 chars\]; line: 1, column: 7\]$'):
        parser.parse(json.dumps({"a": "x" * 1_000}), False)


def test_a_word_without_quotes_is_named():
    with pytest.raises(InvalidParameter, match=r"(?s)JSON\. Unrecognized token 'red': was .*line: 2, column: 2\]$"):
        parser.parse('{"a":\n[red-ish]}', False)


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
    "wildcards": (lambda n: {"a": [{"wildcard": "a*"}] * n}, 10, POINTS),
    "three wildcards": (lambda n: {"a": [{"wildcard": "*a*b*"}] * n}, 3, POINTS),
    "exclusions": (lambda n: {"a": [{"anything-but": "a"}] * n}, 10, POINTS),
    "points add up": (lambda n: {"a": [{"wildcard": "a*"}] * n, "b": [{"wildcard": "a*"}] * 6}, 8, POINTS),
    "depth": (nest, documents.DEPTH_MAX - 1, "nested deeper than 32 levels"),
    "size": (lambda n: {"a": ["x" * (n - 11)]}, 262_144, "must be at most 262144 bytes long in UTF-8 encoding"),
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
