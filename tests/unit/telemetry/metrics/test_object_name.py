"""Patterns select beans as `javax.management.ObjectName` does."""

import pytest

from cqs.telemetry.metrics.jmx import parse_pattern

BEANS = {
    "node": {"type": "Node"},
    "own": {"type": "Queue", "name": "a"},
    "foreign": {"type": "Queue", "name": "a.b", "account": "1"},
}


@pytest.mark.parametrize(
    ("pattern", "selected"),
    [
        ("", "node own foreign"),
        ("*:*", "node own foreign"),
        ("c?s:*,", "node own foreign"),
        (":type=Node", "node"),
        ("cq:*", ""),
        ("cqs:type=Node,*", "node"),
        ("cqs:*,type=Queue", "own foreign"),
        ("cqs:type=Queue", ""),
        ("cqs:name=a,type=Queue", "own"),
        ("cqs:type=Queue,name=*", "own"),
        ("cqs:name=a?b,*", "foreign"),
        ("cqs:name=[a],*", ""),
        ("cqs:name=A,*", ""),
        ('cqs:name="a",*', ""),
        (r'cqs:name="a,b:\"=\*",*', ""),
        ("cqs:name=,*", ""),
    ],
)
def test_pattern_selects(pattern, selected):
    assert [name for name, keys in BEANS.items() if parse_pattern(pattern).matches("cqs", keys)] == selected.split()


@pytest.mark.parametrize(
    "pattern",
    ["*", "cqs:", "cqs:a", "cqs:=a", "cqs:a=b,", "cqs:a=b,a=c", "cqs:*,*", "cqs:a*=b", "cqs:a=b:c", 'cqs:a="b',
     'cqs:a=b"', r'cqs:a="\b"', "cqs:a=b\n", "c\n:*"],
)  # fmt: skip
def test_malformed_pattern_is_refused(pattern):
    with pytest.raises(ValueError, match=r"^it"):
        parse_pattern(pattern)
