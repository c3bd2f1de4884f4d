"""The values of Number attributes: which texts SQS and SNS accept, and the one spelling in which a queue keeps each."""

import re
from decimal import Context, Decimal
from enum import Enum, auto

from cqs.model import limits
from cqs.model.message import Attribute

_NUMBER = re.compile(r"[+-]?(\d++(?:\.\d*+)?|\.\d++)(?:[eE][+-]?(?=\d)0*+\d{0,10})?", re.ASCII)
"""Matching takes linear time: a value has up to a million digits. The exponent is one that Decimal can hold."""
_EXACT = Context(prec=limits.NUMBER_DIGITS_MAX)
GROWTH_MAX = limits.NUMBER_DIGITS_MAX - limits.NUMBER_EXPONENT_MIN + 1
"""The longest normal spelling has this many characters more than the shortest number."""


class Fault(Enum):
    """Says why a text is not the value of a Number attribute."""

    NOT_A_NUMBER = auto()
    PRECISION = auto()
    RANGE = auto()


def find_fault(text: str, exponent_max: int = limits.NUMBER_EXPONENT_MAX) -> Fault | None:
    """Returns the text's fault, if it has one. Leading and trailing zeros do not count towards the precision."""
    if not (match := _NUMBER.fullmatch(text)):
        return Fault.NOT_A_NUMBER
    digits = match[1].replace(".", "").strip("0")
    if len(digits) > limits.NUMBER_DIGITS_MAX:
        return Fault.PRECISION
    if digits and not limits.NUMBER_EXPONENT_MIN <= Decimal(text).adjusted() < exponent_max:
        return Fault.RANGE
    return None


def normalize(text: str) -> str:
    """Returns the number without an exponent, a plus sign or needless zeros: 7.5 for +0075.0e-1. A text with a fault is
    returned as it is, so a result is never long unless the text is."""
    if find_fault(text):
        return text
    number = Decimal(text)
    return f"{number.normalize(_EXACT):f}" if number else "0"


def normalize_attributes(attributes: tuple[Attribute, ...]) -> tuple[Attribute, ...]:
    """Returns the attributes with the value of each Number normalized."""
    return tuple(
        Attribute(one.name, one.data_type, normalize(one.value.decode()).encode())
        if one.data_type.startswith("Number")
        else one
        for one in attributes
    )
