"""Filters against event-ruler, the library with which AWS matches event patterns."""

import json
import random
import subprocess
from itertools import chain, islice, product, starmap

import pytest

from cqs.errors import ConfigError
from cqs.trigger.events import Filters
from tests.sdk import toolchains
from tests.support.needs import needs

THERE, ABSENT = [{"exists": True}], [{"exists": False}]
VERDICTS = [
    ({"a": THERE}, {"a": ""}, True),
    ({"a": THERE}, {"a": None}, True),
    ({"a": THERE}, {"a": []}, False),
    ({"a": THERE}, {"a": {"b": 1}}, False),
    ({"a": ABSENT}, {"a": ""}, False),
    ({"a": ABSENT}, {"a": None}, False),
    ({"a": [{"numeric": [">", 0]}]}, {"a": 1e-7}, True),
    ({"a": [{"numeric": ["=", 1]}]}, {"a": 1.000001}, False),
    ({"a": [{"numeric": [">", 1e-7, "<", 3e-7]}]}, {"a": 2e-7}, True),
    ({"a": [{"numeric": [">", 2_000_000_000]}]}, {"a": 2_000_000_001}, True),
    ({"a": [1]}, {"a": 1.0}, True),
    ({"a": [1]}, {"a": True}, False),
    ({name: [1] for name in "abcdefg"}, dict.fromkeys("abcdefg", 1), True),
    ({"a": {"b": {name: [1, 2, 3] for name in "cde"}}}, {"a": {"b": dict.fromkeys("cde", 2)}}, True),
    ({"a": [{"prefix": {"equals-ignore-case": "tea"}}]}, {"a": "TEApot"}, True),
    ({"a": [{"suffix": {"equals-ignore-case": ".png"}}]}, {"a": "cup.PNG"}, True),
    ({"a": [{"equals-ignore-case": "maß"}]}, {"a": "MASS"}, True),
    ({"a": [{"exactly": "tea"}]}, {"a": "tea"}, True),
    ({"a": [{"wildcard": "*a*b*c*d*"}]}, {"a": "abcd"}, True),
    ({"a": [{"anything-but": {"wildcard": "*a*b*c*d*"}}]}, {"a": "abcd"}, False),
    ({"a": [{"anything-but": "tea"}]}, {"a": None}, True),
    ({"a": [{"anything-but": "tea"}]}, {}, False),
    ({"a": ["2001:db8:0:0:0:0:0:a"]}, {"a": "2001:0DB8:0:0:0:0:0:A"}, True),
    ({"a": {"b": [1], "c": [2]}}, {"a": [{"b": 1}, {"c": 2}]}, False),
    ({"a": {"b": [1], "c": [2]}}, {"a": [{"b": 1}], "a.c": 2}, True),
    ({"a": {"b": ABSENT}}, {"a": [{"b": 1}, {"c": 2}]}, False),
    ({"a": {"b": [1], "c": ABSENT}}, {"a": [{"b": 1}, {"c": 2}]}, True),
    ({"a": {"b": ABSENT, "c": [2]}}, {"a": [{"b": 1}, {"c": 2}]}, False),
    ({"a": [1], "$or": [{"a": [2]}, {"b": [3]}]}, {"a": 2}, True),
]
"""A pattern for the body, a body, and whether event-ruler finds that they match."""
CONTRADICTED = [
    # Neither condition matches alone.
    ({"a": [{"wildcard": "*y*"}, {"equals-ignore-case": "é"}]}, {"a": "ß"}, True),
    # It matches without the element `{"c": 3}`, and with the older matcher.
    ({"a": {"b": [1], "c": [2]}}, {"a": [{"b": 1}, {"c": 3}], "a.c": 2}, False),
]
"""Verdicts in which event-ruler 2.1.0 contradicts itself, and which filters do not copy."""
NAMES = ["a", "a", "b", "b", "c", "a.b", "a-b"]
TEXTS = ["", "x", "X", "xy", "Xyx", "y*", "é", "É", "ß", "SS", "1", "null", "10.0.0.1", "10.0.1.1"]
NUMBERS = [0, 1, 1.0, -1, 1e-6, 1.000001, 2.5, 1_800_000_000, -1e15, 1e100]


def accept(pattern, body):
    return Filters([{"body": pattern}]).accept({"body": json.dumps(body)})


def judge(cases, *arguments):
    """For each pattern and its bodies: the verdicts, or None if the pattern is refused."""
    lines = ["\t".join(json.dumps({"body": one}) for one in (pattern, *bodies)) for pattern, bodies in cases]
    command = [
        *toolchains.JAVA_PROGRAM,
        toolchains.ruler_class_path(),
        str(toolchains.RULER / "Judge.java"),
        *arguments,
    ]
    done = subprocess.run(command, input="\n".join(lines), stdout=subprocess.PIPE, text=True, check=True)
    return [None if line == "refused" else [one == "1" for one in line] for line in done.stdout.split()]


def split(pattern):
    """Returns a pattern for each choice of one condition in every list, and of one alternative in every `$or`."""

    def list_choices(name, value):
        if name == "$or":
            return [[one, one] for alternative in value for one in split(alternative)]
        return split(value) if isinstance(value, dict) else [[condition] for condition in value]

    return [dict(zip(pattern, chosen, strict=True)) for chosen in product(*starmap(list_choices, pattern.items()))]


def judge_again(cases):
    """Returns event-ruler's verdict on each pattern and body without the faults in CONTRADICTED: whether its older
    matcher accepts any of the pattern's choices."""
    choices = [[(one, [body]) for one in split(pattern)] for pattern, body, _ in cases]
    verdicts = iter(judge(chain(*choices), "older"))
    return [[True] in list(islice(verdicts, len(own))) for own in choices]


def draw_scalar(chance):
    return chance.choice(chance.choice([TEXTS, NUMBERS, [None, True, False, 1, "x"]]))


def draw_condition(chance):
    text, (low, high) = chance.choice(TEXTS), sorted(chance.sample(NUMBERS, 2))
    of_text = chance.choice(
        [
            {chance.choice(["prefix", "suffix", "equals-ignore-case"]): text},
            {"wildcard": chance.choice(["*", "x*", "*x", "*y*", "X*y*x", "y\\*", "*1*0*.*1*", "**"])},
        ]
    )
    return chance.choice(
        [
            draw_scalar(chance),
            {"exists": True},
            {"exists": False},
            of_text,
            {"exactly": text},
            {chance.choice(["prefix", "suffix"]): {"equals-ignore-case": text}},
            {"numeric": [chance.choice(["<", "<=", "=", ">=", ">"]), low]},
            {"numeric": [chance.choice([">", ">="]), low, chance.choice(["<", "<="]), high]},
            {"cidr": "10.0.0.0/24"},
            {"anything-but": chance.choice([text, low, [low, high], chance.sample(TEXTS, 2), of_text])},
        ]
    )


def draw_pattern(chance, depth=0):
    pattern = {}
    for name in chance.choices([*NAMES, "$or"] if depth < 2 else NAMES, k=chance.randint(1, 2)):
        if name == "$or":
            pattern[name] = [draw_pattern(chance, depth + 1) for _ in range(2)]
        elif depth < 2 and chance.random() < 0.3:
            pattern[name] = draw_pattern(chance, depth + 1)
        else:
            pattern[name] = [draw_condition(chance) for _ in range(chance.randint(1, 2))]
    return pattern


def draw_object(chance, depth=0):
    return {name: draw_value(chance, depth + 1) for name in chance.sample(NAMES, chance.randint(0, 5))}


def draw_value(chance, depth):
    kind = chance.random()
    if depth > 3 or kind < 0.4:
        return draw_scalar(chance)
    if kind < 0.75:
        return draw_object(chance, depth)
    return [draw_value(chance, depth + chance.randint(0, 1)) for _ in range(chance.randint(0, 3))]


@pytest.mark.parametrize(("pattern", "body", "verdict"), VERDICTS)
def test_a_filter_follows_the_rules_of_event_patterns(pattern, body, verdict):
    assert accept(pattern, body) is verdict


@pytest.mark.parametrize(
    "body", ['{"a": 1, "a": 2}', '{"a": 1, "n": ' + "9" * 5_000 + "}", '{"a": ' + "[" * 100_000], ids=range(3)
)
def test_a_body_that_strains_a_json_reader_is_not_filtered_out(body):
    assert Filters([{"body": {"a": [1]}}]).accept({"body": body})


def test_long_arrays_are_matched_without_trying_each_pair_of_elements():
    pattern = {"a": {"x": [1], "y": [1]}, "b": {"x": [1], "y": [2]}}
    assert not accept(pattern, {name: [{"x": 1, "y": 1}] * 5_000 for name in "ab"})


def test_a_pattern_whose_alternatives_multiply_is_refused():
    with pytest.raises(ConfigError, match="combinations"):
        accept({f"k{number}": {"$or": [{"a": [1]}, {"b": [1]}]} for number in range(40)}, {})


@pytest.mark.extended
@needs("javac", "mvn")
def test_the_recorded_verdicts_are_those_of_event_ruler():
    assert judge((pattern, [body]) for pattern, body, _ in VERDICTS) == [[verdict] for *_, verdict in VERDICTS]


@pytest.mark.extended
@needs("javac", "mvn")
def test_a_filter_does_not_copy_the_faults_of_event_ruler():
    assert judge((pattern, [body]) for pattern, body, _ in CONTRADICTED) == [[verdict] for *_, verdict in CONTRADICTED]
    opposites = [not verdict for *_, verdict in CONTRADICTED]
    assert [accept(pattern, body) for pattern, body, _ in CONTRADICTED] == judge_again(CONTRADICTED) == opposites


@pytest.mark.extended
@needs("javac", "mvn")
def test_event_ruler_agrees_on_generated_patterns_and_bodies(seed):
    chance = random.Random(seed)
    cases = [(draw_pattern(chance), [draw_object(chance) for _ in range(20)]) for _ in range(3_000)]
    compared = [
        (pattern, body, verdict)
        for (pattern, bodies), verdicts in zip(cases, judge(cases), strict=True)
        if verdicts
        for body, verdict in zip(bodies, verdicts, strict=True)
    ]

    differing = [case for case in compared if accept(*case[:2]) is not case[2]]
    wrong = [case for case, again in zip(differing, judge_again(differing), strict=True) if again is case[2]]

    assert sorted(wrong, key=lambda case: len(str(case)))[:8] == [], f"{len(wrong)} of {len(compared)}"
    assert len(differing) < len(compared) / 2_000
    assert 5_000 < sum(verdict for *_, verdict in compared) < len(compared) - 5_000
