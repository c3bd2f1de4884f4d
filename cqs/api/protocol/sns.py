"""SNS's dialect of the Query protocol, on the same port as SQS's."""

from __future__ import annotations

import re

from cqs.api.errors import InvalidAction, NoSuchVersion, ValidationError, WireError
from cqs.api.operations import BY_NAME, SNS_BY_NAME, Operation
from cqs.api.protocol import form, xml
from cqs.api.protocol.codec import Undelivered
from cqs.api.protocol.query import build_headers, read_parameters
from cqs.api.request import Head, Reply, Request
from cqs.api.shapes.shape import Shape
from cqs.errors import InvalidParameter, MissingParameter

VERSION = "2010-03-31"
_WORD = re.compile(rb"[A-Za-z0-9-]{0,80}")


def is_for_sns(request: Request) -> bool:
    """By its version, or without one by its action, as in an UnsubscribeURL. The form is not parsed."""
    version = find_word(request, b"Version=")
    if version:
        return version == VERSION
    action = find_word(request, b"Action=")
    return action in SNS_BY_NAME and action not in BY_NAME


def find_word(request: Request, name: bytes) -> str:
    """The letters, digits and hyphens after `name`, such as `Action=`, in the query or the body; "" = none."""
    for part in (request.target.partition(b"?")[2], request.body):
        at = 0 if part.startswith(name) else part.find(b"&" + name) + 1 or -1
        if at >= 0 and (word := _WORD.match(part, at + len(name))):
            return word[0].decode()
    return ""


class SnsCodec:
    service = "sns"

    async def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        parameters = await read_parameters(request, head)
        action = parameters.get("Action", "")
        if action not in SNS_BY_NAME:
            raise InvalidAction(action)
        if parameters.get("Version", VERSION) != VERSION:
            raise NoSuchVersion(parameters["Version"])
        try:
            return SNS_BY_NAME[action], form.expand(SNS_BY_NAME[action].input, parameters)
        except MissingParameter as error:
            name = error.parameter
            if name in ("TopicArn", "SubscriptionArn"):
                raise InvalidParameter(f"{name} Reason: no value for required parameter") from error
            raise ValidationError(
                f"1 validation error detected: Value null at '{name[:1].lower()}{name[1:]}' failed to satisfy "
                "constraint: Member must not be null"
            ) from error

    def find_action(self, request: Request, head: Head) -> str:
        action = find_word(request, b"Action=")
        return action if action in SNS_BY_NAME else ""

    def write_result(
        self, operation: Operation, output: Shape | None, request_id: str, undelivered: Undelivered
    ) -> Reply:
        body = xml.encode(operation.name, output, request_id, xml.SNS_NAMESPACE)
        return Reply(200, build_headers(request_id, xml.CONTENT_TYPE), body, undelivered)

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        body = xml.encode_error(entry, text, request_id, xml.SNS_NAMESPACE)
        return Reply(entry.status, build_headers(request_id, xml.CONTENT_TYPE), body)
