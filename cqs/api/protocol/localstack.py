"""Decodes and encodes calls of `/_aws/sqs/messages`, LocalStack's route for viewing messages without receiving them (a
peek).

    GET  …/messages?QueueUrl=…   …/messages/REGION/ACCOUNT/NAME      XML, or that XML as JSON if the client accepts JSON
    POST …/messages, an SDK's ReceiveMessage                         the SDK's protocol

These codecs get every request to that path, and yield one operation only. So none of them can change anything.
"""

from collections.abc import Mapping

import msgspec

from cqs.api import urls
from cqs.api.errors import InvalidAction, WireError
from cqs.api.operations import LIST_MESSAGES, TARGET_PREFIX, Operation
from cqs.api.protocol import query_json, xml
from cqs.api.protocol.codec import TRUNCATED
from cqs.api.protocol.form import parse_form
from cqs.api.protocol.json import JsonCodec
from cqs.api.protocol.query import read_parameters
from cqs.api.request import Head, Reply, Request
from cqs.errors import UnsupportedOperation
from cqs.shapes.messages import Message, ReceiveMessageRequest
from cqs.shapes.peers import ListMessagesRequest, ListMessagesResult
from cqs.shapes.shape import Shape

_PATH = b"/_aws/sqs/messages"
_ACTION = "ReceiveMessage"
_TRUE = ("true", "1")


def is_for_peek(request: Request) -> bool:
    """Returns whether the request has the path of LocalStack's peek, also below a prefix, such as a proxy's or a second
    slash: there the call would be a real receive otherwise."""
    return _PATH in request.target.partition(b"?")[0]


class QueryPeekCodec:
    """Reads a URL or a form as LocalStack's peek, and answers in XML or JSON. `is_json` means that the client accepts
    JSON. `is_strict` means that every request is refused, as PeekMessages is."""

    is_form = True

    def __init__(self, *, is_json: bool, is_strict: bool) -> None:
        self._is_json = is_json
        self._is_strict = is_strict

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        parameters = read_parameters(request, head)
        _check_action(parameters.get("Action", _ACTION), self._is_strict)
        url = parameters.get("QueueUrl") or urls.parse_path(request.target)
        return LIST_MESSAGES, _build_input(url, parameters)

    def find_action(self, request: Request, head: Head) -> str:
        return LIST_MESSAGES.name

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        assert isinstance(output, ListMessagesResult)
        if self._is_json:
            response = {f"{_ACTION}Result": _convert_result(output), "ResponseMetadata": {"RequestId": request_id}}
            body = msgspec.json.encode({f"{_ACTION}Response": response})
        else:
            body = xml.encode(_ACTION, output, request_id)
        return _mark_truncated(self._build_reply(200, body, request_id), output)

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        if self._is_json:
            error = {"Type": entry.fault, "Code": entry.query_code, "Message": text}
            body = msgspec.json.encode({"ErrorResponse": {"Error": error, "RequestId": request_id}})
        else:
            body = xml.encode_error(entry, text, request_id)
        return self._build_reply(entry.status, body, request_id)

    def _build_reply(self, status: int, body: bytes, request_id: str) -> Reply:
        content_type = query_json.CONTENT_TYPE if self._is_json else xml.CONTENT_TYPE
        return Reply(status, body, content_type, request_id)


class JsonPeekCodec(JsonCodec):
    """Reads a ReceiveMessage in the JSON protocol as LocalStack's peek. `is_strict` means that every request is
    refused, as PeekMessages is."""

    def __init__(self, *, is_strict: bool) -> None:
        super().__init__()
        self._is_strict = is_strict

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        _check_action(head.get(b"x-amz-target", b"").decode("latin-1").removeprefix(TARGET_PREFIX), self._is_strict)
        _, given = super().read(request, head)
        assert isinstance(given, ReceiveMessageRequest)
        return LIST_MESSAGES, _build_input(given.queue_url, parse_form(request.target.partition(b"?")[2], b""))

    def find_action(self, request: Request, head: Head) -> str:
        return LIST_MESSAGES.name

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        assert isinstance(output, ListMessagesResult)
        return _mark_truncated(super().write_result(operation, output, request_id), output)


def _check_action(action: str, is_strict: bool) -> None:
    if is_strict:
        raise UnsupportedOperation("Messages can't be listed on this server: see its setting strict.")
    if action != _ACTION:
        raise InvalidAction(action[:100], f"It only lists messages, as the answer to {_ACTION}.")


def _build_input(url: str, parameters: Mapping[str, str]) -> ListMessagesRequest:
    return ListMessagesRequest(
        queue_url=url,
        show_invisible=parameters.get("ShowInvisible", "").lower() in _TRUE,
        show_delayed=parameters.get("ShowDelayed", "").lower() in _TRUE,
    )


def _mark_truncated(reply: Reply, output: ListMessagesResult) -> Reply:
    if output.is_truncated:
        reply.more += (TRUNCATED,)
    return reply


def _convert_result(output: ListMessagesResult) -> dict[str, object] | None:
    """Returns the result as converters of XML to JSON write it: an empty element is null, and only a repeated one is a
    list."""
    members = _repeat("Message", [_convert_message(message) for message in output.messages])
    return (members | {"IsTruncated": "true"} if output.is_truncated else members) or None


def _convert_message(message: Message) -> dict[str, object]:
    members: dict[str, object] = msgspec.to_builtins(message)
    for name, element in Message.QUERY_NAMES.items():
        pairs = members.pop(name, {})
        assert isinstance(pairs, dict)
        members |= _repeat(element, [{"Name": key, "Value": value} for key, value in pairs.items()])
    return members


def _repeat(element: str, items: list[dict[str, object]]) -> dict[str, object]:
    if not items:
        return {}
    return {element: items if len(items) > 1 else items[0]}
