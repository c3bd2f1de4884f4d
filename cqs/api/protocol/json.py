"""AWS JSON 1.0: the action is in X-Amz-Target; input is decoded by type, and output structs are encoded directly.

msgspec rejects input with various errors (malformed text, a wrong type, a missing member, excessive nesting, bad UTF-8,
lone surrogates); clients get one of two: SerializationException, or MissingParameter with the member's name.
"""

import re
from collections.abc import Mapping

import msgspec

from cqs.api import urls
from cqs.api.errors import TABLE, SerializationError, UnknownOperation, WireError
from cqs.api.operations import BY_TARGET, EXTENDED, SHORT_BYTES_MAX, Operation
from cqs.api.request import JSON_TYPE, Head, Reply, Request
from cqs.errors import MissingParameter, QueueDoesNotExist, SqsError
from cqs.shapes.shape import Shape

CONTENT_TYPE = JSON_TYPE.decode()

_MISSING = re.compile(r"Object missing required field `(\w+)`(?: - at `\$(.*)`)?")
_NULL = re.compile(r"Expected `.*`, got `null` - at `\$(.*)\.(\w+)`")
"""Matches msgspec's error for a null member. Optional members accept null, so that member is a required one."""
_INDEX = re.compile(r"\[(\d+)\]")
_NO_QUEUE_URL = str(MissingParameter.named("QueueUrl"))
_WRONG_TYPE = re.compile(r"Expected `(\w+)[^`]*`, got `(\w+)`")
_TOKENS = {"str": "STRING_VALUE", "int": "NUMBER_VALUE", "float": "NUMBER_VALUE"}
_SCALARS = {"str": "String", "int": "Integer"}
_UNKNOWN = TABLE[UnknownOperation]
_encode = msgspec.json.Encoder().encode


class JsonCodec:
    """Reads requests and writes replies in AWS JSON 1.0, the protocol of current SDKs."""

    is_form = False

    def __init__(self, by_target: Mapping[bytes, Operation] = BY_TARGET, *, is_exact: bool = False) -> None:
        """With `is_exact`, a number in quotes is refused, as on AWS."""
        self._by_target, self._is_exact = by_target, is_exact

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        operation = self._by_target.get(head.get(b"x-amz-target", b""))
        if operation is None:
            if head.get(b"x-amz-target") in EXTENDED:
                raise UnknownOperation().hinted("The server's setting strict switches off the actions that AWS lacks.")
            raise UnknownOperation
        try:
            if len(request.body) > SHORT_BYTES_MAX:
                return operation, operation.decode(request.body)
            return operation, operation.decode_short(request.body or b"{}")
        except (ValueError, RecursionError) as error:
            return operation, self._read_loosely(request, operation, _explain(error, operation))

    def _read_loosely(self, request: Request, operation: Operation, error: SqsError) -> Shape:
        """Decodes a request that has failed with this error, if only the form of a number or the lack of a QueueUrl is
        at fault. Raises SqsError."""
        if self._is_exact and error.text == _describe_wrong_type("int", "str"):
            raise error
        body, path = request.body or b"{}", urls.parse_path(request.target)
        try:
            return operation.decode_loosely(body)
        except (ValueError, RecursionError) as cause:
            if (error := _explain(cause, operation)).text != _NO_QUEUE_URL:
                raise error from cause
        if not urls.names_queue(path):
            raise QueueDoesNotExist().hinted(_NO_QUEUE_URL)
        try:
            return operation.decode_loosely(_with_queue_url(body, path))
        except (ValueError, RecursionError) as cause:
            raise _explain(cause, operation) from cause

    def find_action(self, request: Request, head: Head) -> str:
        operation = self._by_target.get(head.get(b"x-amz-target", b""))
        return "" if operation is None else operation.name

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        return Reply(200, b"" if output is None else _encode(output), CONTENT_TYPE, request_id)

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        field = b"x-amzn-query-error", f"{entry.query_code};{entry.fault}".encode()
        if entry is _UNKNOWN:
            return Reply(400, _encode({"__type": entry.json_type}), CONTENT_TYPE, request_id, (field,))
        body = _encode({"__type": entry.json_type, entry.text_member: text})
        return Reply(entry.status, body, CONTENT_TYPE, request_id, (field,))


def _with_queue_url(body: bytes, path: str) -> bytes:
    """Adds the QueueUrl that the body omits, for a request to a queue's own URL."""
    members = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
    members["QueueUrl"] = msgspec.Raw(_encode(path))
    return _encode(members)


def _explain(error: Exception, operation: Operation) -> MissingParameter | SerializationError:
    """Returns the client's error for one of msgspec's."""
    if not isinstance(error, msgspec.ValidationError):
        return SerializationError("The request body is not valid JSON.")
    text, shape = str(error), operation.input
    missing = _MISSING.fullmatch(text)
    if missing is not None:
        return MissingParameter.named(_parameter(missing[2] or "", missing[1], shape))
    null = _NULL.fullmatch(text)
    if null is not None:
        return MissingParameter.named(_parameter(null[1], null[2], shape))
    wrong = _WRONG_TYPE.match(text)
    if wrong is None:
        return SerializationError(text)
    return SerializationError(_describe_wrong_type(wrong[1], wrong[2])).hinted(text)


def _describe_wrong_type(expected: str, found: str) -> str:
    """Returns AWS's text for a member of the wrong type. The arguments are msgspec's names of types."""
    if found == "object":
        return "Start of structure or map found where not expected"
    if found in _TOKENS and expected in _SCALARS:
        return f"{_TOKENS[found]} cannot be converted to {_SCALARS[expected]}"
    return "Unexpected field type"


def _parameter(path: str, member: str, shape: type[Shape]) -> str:
    """Returns the name in the Query protocol: `$.Entries[0]`, Id → SendMessageBatchRequestEntry.1.Id."""
    parts = path.replace("[...]", "").lstrip(".").split(".") if path else []
    names = []
    for part in parts:
        index = _INDEX.search(part)
        name = part.partition("[")[0]
        names.append(shape.QUERY_NAMES.get(name, name))
        if index is not None:
            names.append(str(int(index[1]) + 1))
    return ".".join([*names, member])
