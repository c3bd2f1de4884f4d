"""SNS's dialect of the Query protocol, on the same port as SQS's."""

import re
from functools import partial

from msgspec.structs import replace

from cqs.api.call import Verb
from cqs.api.context import Context
from cqs.api.errors import InvalidAction, NoSuchVersion, ValidationError, WireError
from cqs.api.operations import BY_NAME, SNS_BY_NAME, Act, Operation
from cqs.api.peer_names import translate_sns_input
from cqs.api.protocol import form, query_json, xml
from cqs.api.protocol.query import read_parameters
from cqs.api.request import Head, Reply, Request
from cqs.errors import InvalidParameter, MissingParameter
from cqs.shapes.shape import Shape

VERSION = "2010-03-31"
_WORD = re.compile(rb"[A-Za-z0-9-]{0,80}")
_MAP_VALUE = re.compile(r"(.+)\.entry\.[0-9]+\.Value(?=\.)")


def is_for_sns(request: Request) -> bool:
    """Recognizes a request for SNS by its version, or without one by its action, as in an UnsubscribeURL. The form is
    not parsed."""
    version = find_word(request, b"Version=")
    if version:
        return version == VERSION
    action = find_word(request, b"Action=")
    return action in SNS_BY_NAME and action not in BY_NAME


def find_word(request: Request, name: bytes) -> str:
    """Returns the letters, digits and hyphens after `name`, such as `Action=`, in the query or the body; "" = none."""
    for part in (request.target.partition(b"?")[2], request.body):
        at = 0 if part.startswith(name) else part.find(b"&" + name) + 1 or -1
        if at >= 0 and (word := _WORD.match(part, at + len(name))):
            return word[0].decode()
    return ""


async def _translate_and_act(act: Act, context: Context, given: Shape) -> Shape | None:
    return await act(context, translate_sns_input(context, given))


def _name_member(parameter: str, parameters: form.Form) -> str:
    """Names a parameter as SNS's validation does: `Tags.member.2.Key` is `tags.2.member.key`, and a map's value goes by
    its key."""
    if value := _MAP_VALUE.match(parameter):
        key = parameters.get(f"{value[0].removesuffix('Value')}Name", "")[:256]
        return f"{_name_member(value[1], {})}.{key}.member{_name_member(parameter[value.end() :], {})}"
    path = re.sub(r"\.member\.([0-9]+)", r".\1.member", parameter)
    return ".".join(part[:1].lower() + part[1:] for part in path.split("."))


_OPERATIONS = {
    name: one if isinstance(one.act, Verb) else replace(one, act=partial(_translate_and_act, one.act))
    for name, one in SNS_BY_NAME.items()
}


class SnsCodec:
    """Reads SNS's forms, with SNS's texts for missing members, and writes XML or, with `is_json`, JSON."""

    namespace, is_form = xml.SNS_NAMESPACE, True

    def __init__(self, *, is_json: bool = False) -> None:
        self._content_type = query_json.CONTENT_TYPE if is_json else xml.CONTENT_TYPE
        self._encode = query_json.encode if is_json else partial(xml.encode, namespace=self.namespace)
        self._encode_error = (
            query_json.encode_sns_error if is_json else partial(xml.encode_error, namespace=self.namespace)
        )

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        parameters = read_parameters(request, head)
        action = parameters.get("Action", "")
        if action not in SNS_BY_NAME:
            raise InvalidAction(action)
        if parameters.get("Version", VERSION) != VERSION:
            raise NoSuchVersion(parameters["Version"])
        try:
            return _OPERATIONS[action], form.expand(SNS_BY_NAME[action].input, parameters)
        except MissingParameter as error:
            name = error.parameter
            if name in ("TopicArn", "SubscriptionArn"):
                raise InvalidParameter(f"{name} Reason: no value for required parameter") from error
            raise ValidationError(
                f"1 validation error detected: Value null at '{_name_member(name, parameters)}' failed to satisfy "
                "constraint: Member must not be null"
            ) from error

    def find_action(self, request: Request, head: Head) -> str:
        action = find_word(request, b"Action=")
        return action if action in SNS_BY_NAME else ""

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        body = self._encode(operation.name, output, request_id)
        return Reply(200, body, self._content_type, request_id)

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        body = self._encode_error(entry, text, request_id)
        return Reply(entry.status, body, self._content_type, request_id)
