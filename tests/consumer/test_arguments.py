"""Arguments arrive as sent or as annotated, or are refused by name."""

import enum
import math
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

import msgspec
import pydantic
import pytest

from cqs.consumer.definitions.arguments import Arguments, UnknownArgument
from cqs.consumer.definitions.handler import decode_body
from tests.compat.server import HERE

NOW, ID = datetime(2030, 1, 2, tzinfo=UTC), UUID(int=7)
Colour = enum.Enum("Colour", "RED")


class Name(str): ...


class Cents(int): ...


@dataclass
class Box:
    content: Any


@dataclass
class LabelledBox(Box):
    label: str


class Cat(pydantic.BaseModel):
    kind: Literal["cat"] = "cat"
    born: datetime = pydantic.Field(alias="bornAt")


class Dog(pydantic.BaseModel):
    kind: Literal["dog"] = "dog"
    secret: pydantic.SecretStr | None = None


def carry(annotation, value):
    def function(thing): ...

    function.__annotations__ = {} if annotation is ... else {"thing": annotation}
    arguments = Arguments(function)
    return arguments.decode(arguments.encode([value], {}))["thing"]


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (..., {"a": [1, 2.5, None, True, "é", 2**70]}),
        (bytes, b"hello"),
        (tuple[UUID, datetime, Decimal, Colour], (ID, NOW, Decimal("1.10"), Colour.RED)),
        (dict[int, set[str]], {1: {"a"}}),
        (Box, Box([1])),
        (Name, Name("a")),
        (Cents | None, Cents(5)),
        (Cat, Cat(bornAt=NOW)),
        (list[Cat | Dog], [Dog(), Cat(bornAt=NOW)]),
        ("OnlyForTypeCheckers[int] | None", [1]),
    ],
)
def test_a_value_arrives_as_sent(annotation, value):
    assert (got := carry(annotation, value)) == value and type(got) is type(value)


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (list[int], (1, 2), [1, 2]),
        (dict[str, list[UUID]] | None, {1: (str(ID),)}, {"1": [ID]}),
        (str, ID, str(ID)),
        (Box, {"content": 1}, Box(1)),
        (Cat, {"bornAt": NOW}, Cat(bornAt=NOW)),
        (str, Name("a"), "a"),
        (..., {Name("a"): Cents(5)}, {"a": 5}),
    ],
)
def test_a_value_arrives_as_annotated(annotation, value, expected):
    assert carry(annotation, value) == expected


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        *((..., one) for one in (b"hello", NOW, ID, Decimal(1), (1,), {1}, {1: 2}, Box(1), Dog(), Colour.RED)),
        (..., math.nan),
        (..., {1: "a", "1": "b"}),
        (float | None, math.inf),
        (str, b"hello"),
        (bytes, "aGVsbG8="),
        (dict, {"at": [NOW]}),
        (set, {ID}),
        (Box, Box(b"hello")),
        (Box, LabelledBox(1, "lost")),
        (Dog, Dog(secret="hidden")),
        (Dog, {"kind": "cat"}),
        ("OnlyForTypeCheckers", ID),
        (str, "\ud800"),
    ],
    ids=ascii,
)
def test_a_value_that_would_change_is_refused_by_name(annotation, value):
    with pytest.raises(TypeError, match="`thing`: "):
        carry(annotation, value)


def test_a_new_argument_is_told_from_a_wrong_one():
    with pytest.raises(UnknownArgument, match="`new`"):
        Arguments(lambda old: None).decode(msgspec.Raw(b'{"new": 1}'))


def test_unset_fields_of_a_model_stay_unset():
    class Patch(pydantic.BaseModel):
        name: str = ""
        age: int | None = None
        dogs: list[Dog] = []

    got = carry(Patch, Patch(age=None, dogs=[Dog()]))

    assert got.model_dump(exclude_unset=True) == {"age": None, "dogs": [{"kind": "dog"}]}


def spread(first, second=2, /, third=3, *rest: UUID, named=4, **more: bytes):
    return first, second, third, rest, named, more


@pytest.mark.parametrize(
    ("args", "kwargs"),
    [
        ([1], {}),
        ([1], {"third": 5, "named": 6}),
        ([1, 7, 8, ID, ID], {"rest": b"a", "more": b"b", "self": b"c", "no name": b""}),
    ],
)
def test_every_kind_of_parameter_gets_what_was_sent(args, kwargs):
    arguments = Arguments(spread)

    assert arguments.call(spread, arguments.decode(arguments.encode(args, kwargs))) == spread(*args, **kwargs)


@pytest.mark.parametrize(
    ("function", "args", "kwargs", "named"),
    [
        (lambda *rest: None, [1, (2,)], {}, "`\\*`: .*tuple would arrive as list"),
        (lambda **more: None, [], {"when": NOW}, "`when`: .*datetime would arrive as str"),
        (lambda *rest: None, [], {"rest": [1]}, "unexpected keyword"),
        (lambda *rest: None, [], {"*": [1]}, "can't be passed by keyword"),
        (lambda **more: None, [1], {}, "too many positional"),
        (lambda first, /: None, [], {"first": 1}, "`first` can't be passed by keyword"),
        (spread, [1, 2, 3, 4], {}, "`\\*`: Expected `uuid`"),
        (spread, [1, 2, 3, ID], {"third": 3}, "multiple values"),
        (spread, [1], {"second": b""}, "`second` can't be passed by keyword"),
        (spread, [1], {"*": b""}, "`\\*`"),
    ],
)
def test_extra_arguments_that_would_not_arrive_are_refused(function, args, kwargs, named):
    with pytest.raises(TypeError, match=named):
        Arguments(function).encode(args, kwargs)


def test_extra_arguments_wait_for_a_version_that_takes_them():
    with pytest.raises(UnknownArgument):
        Arguments(lambda **more: None).decode(Arguments(lambda *rest: None).encode([1], {}))


async def test_jobs_get_extra_arguments(app):
    got = []

    @app.task
    async def gather(*args, **kwargs):
        got.append((args, kwargs))

    await gather.enqueue(1, "a", args=[2])
    await app.task(lambda *args, **kwargs: got.append((args, kwargs))).enqueue(1, "a", args=[2])
    await app.run_until_idle()

    assert got == [((1, "a"), {"args": [2]})] * 2


def test_stored_extra_arguments_arrive():
    def function(first, *rest, **others):
        return first, rest, others

    arguments, body = Arguments(function), decode_body((HERE / "job_bodies/extra_arguments.json").read_bytes())

    assert arguments.call(function, arguments.decode(body.args)) == (1, (2, 3), {"more": 4})
