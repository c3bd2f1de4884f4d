"""AWS JSON 1.0: the action is in X-Amz-Target; input is decoded by type, and output structs are encoded directly.

msgspec rejects input with various errors (malformed text, a wrong type, a missing member, excessive nesting, bad UTF-8,
lone surrogates); clients get one of two: SerializationException, or MissingParameter with the member's name.
"""

import re
from collections.abc import Mapping

import msgspec

from cqs.api import urls
from cqs.api.errors import SerializationError, UnknownOperation, WireError
from cqs.api.operations import BY_TARGET, EXTENDED, SHORT_BYTES_MAX, Operation
from cqs.api.request import JSON_TYPE, Head, Reply, Request
from cqs.errors import MissingParameter
from cqs.shapes.shape import Shape

CONTENT_TYPE = JSON_TYPE.decode()

_MISSING = re.compile(r"Object missing required field `(\w+)`(?: - at `\$(.*)`)?")
_NULL = re.compile(r"Expected `.*`, got `null` - at `\$(.*)\.(\w+)`")
"""Matches msgspec's error for a null member. Optional members accept null, so that member is a required one."""
_INDEX = re.compile(r"\[(\d+)\]")
_NO_QUEUE_URL = str(MissingParameter.named("QueueUrl"))
_encode = msgspec.json.Encoder().encode


class _ErrorBody(msgspec.Struct, frozen=True, gc=False):
    type_: str = msgspec.field(name="__type")
    message: str


class JsonCodec:
    """Reads requests and writes replies in AWS JSON 1.0, the protocol of current SDKs. Only a client that sets
    x-amzn-query-mode understands statuses other than 400."""

    is_form = False

    def __init__(self, by_target: Mapping[bytes, Operation] = BY_TARGET) -> None:
        self._by_target = by_target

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
            path = urls.parse_path(request.target)
            if str(_explain(error, operation)) != _NO_QUEUE_URL or not urls.names_queue(path):
                raise _explain(error, operation) from error
        try:
            return operation, operation.decode(_with_queue_url(request.body or b"{}", path))
        except (ValueError, RecursionError) as error:
            raise _explain(error, operation) from error

    def find_action(self, request: Request, head: Head) -> str:
        operation = self._by_target.get(head.get(b"x-amz-target", b""))
        return "" if operation is None else operation.name

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        return Reply(200, b"" if output is None else _encode(output), CONTENT_TYPE, request_id)

    def write_error(self, entry: WireError, text: str, request_id: str, head: Head) -> Reply:
        is_query_mode = head.get(b"x-amzn-query-mode", b"").lower() == b"true"
        is_own_status = is_query_mode or entry.is_http or not entry.is_sender
        field = b"x-amzn-query-error", f"{entry.query_code};{entry.fault}".encode()
        body = _encode(_ErrorBody(type_=entry.json_type, message=text))
        return Reply(entry.status if is_own_status else 400, body, CONTENT_TYPE, request_id, (field,))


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
    return SerializationError(text)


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
