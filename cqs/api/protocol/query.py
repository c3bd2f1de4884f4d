"""The Query protocol: a form as input, by POST or in the URL of a GET; XML as output, or JSON for clients that ask for
it."""

import re

from cqs.api import urls
from cqs.api.errors import TABLE, InvalidAction, NoSuchVersion, UnknownOperation, WireError
from cqs.api.operations import BY_NAME, Operation
from cqs.api.protocol import form, query_json, xml
from cqs.api.request import Head, Reply, Request
from cqs.errors import QueueDoesNotExist
from cqs.shapes.shape import Shape

_FORM = b"application/x-www-form-urlencoded"
_ACTION = re.compile(rb"(?:^|&)Action=([A-Za-z]{1,80})(?:&|$)")
_ACTION_WITHIN = 4_096
"""How many bytes of a form are searched for the action when the form is not parsed."""
_WRONG_TYPE = "A call with X-Amz-Target is a POST with the Content-Type application/x-amz-json-1.0."
_NO_QUEUE = TABLE[QueueDoesNotExist]
_UNKNOWN = TABLE[UnknownOperation]


class QueryCodec:
    """Reads SQS's forms, and writes replies in XML or JSON. `is_json` means that the client's Accept header starts with
    JSON."""

    is_form = True

    def __init__(self, *, is_json: bool) -> None:
        self._content_type = query_json.CONTENT_TYPE if is_json else xml.CONTENT_TYPE
        self._encode = query_json.encode if is_json else xml.encode
        self._encode_error = query_json.encode_error if is_json else xml.encode_error

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        parameters = read_parameters(request, head)
        action = parameters.get("Action")
        if not action:
            raise UnknownOperation().hinted(_WRONG_TYPE if b"x-amz-target" in head else "")
        path = "" if request.target == b"/" else urls.parse_path(request.target)
        operation = BY_NAME.get(action)
        if operation is None or (operation.action.resource != "queue" and urls.parse_queue_url(path) is not None):
            raise InvalidAction(action)
        version = form.unknown_version(parameters)
        if version is not None:
            raise NoSuchVersion(version)
        if path and urls.names_queue(path):
            parameters.setdefault("QueueUrl", path)
        return operation, form.expand(operation.input, parameters)

    def find_action(self, request: Request, head: Head) -> str:
        for part in (request.target.partition(b"?")[2], request.body):
            named = _ACTION.search(part, 0, _ACTION_WITHIN)
            if named is not None and (name := named[1].decode()) in BY_NAME:
                return name
        return ""

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        body = self._encode(operation.name, output, request_id)
        return Reply(200, body, self._content_type, request_id)

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        if entry is _NO_QUEUE:
            text = text.removesuffix(".") + " for this wsdl version."
        if entry is _UNKNOWN:
            return Reply(entry.status, xml.encode_unknown_operation(), xml.CONTENT_TYPE, request_id)
        body = self._encode_error(entry, text, request_id)
        return Reply(entry.status, body, self._content_type, request_id)


def read_parameters(request: Request, head: Head) -> form.Form:
    """Returns the parameters of the URL and of a form body."""
    is_form = request.method == b"POST" and head.get(b"content-type", _FORM).lower().startswith(_FORM)
    return form.parse_form(request.target.partition(b"?")[2], request.body if is_form else b"")
