"""The values of Number attributes."""

import pytest

from cqs.model.numbers import GROWTH_MAX, Fault, find_fault, normalize

MILLION_ZEROS = "0" * 1_000_000


def shorten(value: object) -> str:
    return str(value)[:12]


@pytest.mark.parametrize(
    ("text", "normal"),
    [
        *[("0030.250", "30.25"), ("+8", "8"), ("-.50", "-0.5"), ("3.", "3"), ("-0.0", "0"), ("4.20E3", "4200")],
        *[("9" * 38, "9" * 38), ("9e125", "9" + "0" * 125), ("1e-128", f"0.{'0' * 127}1"), ("0e9999999999", "0")],
        *[(f"{MILLION_ZEROS}2.{MILLION_ZEROS}", "2"), (f"2{MILLION_ZEROS}e-1000000", "2"), (f"2e{MILLION_ZEROS}", "2")],
    ],
    ids=shorten,
)
def test_a_number_has_one_spelling(text: str, normal: str) -> None:
    assert (find_fault(text), normalize(text)) == (None, normal)


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        *((text, Fault.NOT_A_NUMBER) for text in ("", ".", "1e", "1e+", "1 ", "1_0", "NaN", "1e" + "9" * 30)),
        *((text, Fault.NOT_A_NUMBER) for text in (f"{MILLION_ZEROS}x", f"1e{MILLION_ZEROS}x")),
        *((text, Fault.PRECISION) for text in ("7" * 39, f"1.{MILLION_ZEROS}1")),
        *((text, Fault.RANGE) for text in ("10e125", "-1e126", "0.9e-128", "1e9999999999", f"1{MILLION_ZEROS}")),
    ],
    ids=shorten,
)
def test_a_faulty_number_is_left_as_it_is(text: str, fault: Fault) -> None:
    assert (find_fault(text), normalize(text)) == (fault, text)


def test_the_longest_spelling_is_known() -> None:
    assert len(normalize(f"-1.{'1' * 37}e-128")) == 1 + GROWTH_MAX
