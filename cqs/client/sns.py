"""SNS's Query protocol, without I/O: members become a form, and the XML of a response becomes a dictionary of texts."""

from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlencode
from xml.etree import ElementTree

from cqs.client.errors import CallFailed
from cqs.client.options import Settings
from cqs.client.wire import Response, build_post, build_refusal
from cqs.shapes.shape import name_pair

_VERSION = "2010-03-31"
_MAPS = ("Attributes", "MessageAttributes")
_LISTS = ("Topics", "Subscriptions", "Tags", "Successful", "Failed")
_NOT_SERVED = ("InvalidAction", "NoSuchVersion")


def encode_members(action: str, members: Mapping[str, object]) -> bytes:
    """Returns the form for an action of SNS. Members are texts, and lists and dictionaries of them; those that
    are None are left out."""
    fields = list(_flatten("", {"Action": action, "Version": _VERSION, **members}))
    return urlencode(fields, errors="surrogatepass").encode()


def build_request(settings: Settings, body: bytes, unsigned: str) -> bytes:
    """Returns the HTTP request for a form. `unsigned` has further header lines."""
    headers = {"Host": settings.authority, "Content-Type": "application/x-www-form-urlencoded"}
    if not settings.auto_create:
        headers["X-CQS-Auto-Create"] = "false"
    return build_post(settings, "sns", headers, body, unsigned)


def decode_result(settings: Settings, response: Response, action: str) -> dict[str, Any]:
    """Returns the members of the action's result, parsed from XML. Raises CallFailed for an error response, and for one
    that is not of the protocol."""
    status = response.status
    foreign = CallFailed(f"{settings.endpoint} does not serve SNS (status {status})", status=status)
    try:
        root = ElementTree.fromstring(response.body)
    except (ElementTree.ParseError, ValueError, LookupError) as error:
        raise foreign from error
    if status == 200 and _get_name(root) == f"{action}Response":
        return {_get_name(member): _read(member) for member in root.iterfind(f"{{*}}{action}Result/*")}
    code = root.findtext("{*}Error/{*}Code")
    if not code:
        raise foreign
    message = root.findtext("{*}Error/{*}Message") or code
    refusal = build_refusal(settings, message, code, response)
    is_sqs_only = code in _NOT_SERVED or "correct service: 'sqs'" in message
    raise refusal.hinted("the server may have no SNS") if is_sqs_only else refusal


def _flatten(path: str, value: object) -> Iterator[tuple[str, object]]:
    if isinstance(value, Mapping) and (name := path.rpartition(".")[2]) in _MAPS:
        for number, pair in enumerate(value.items(), 1):
            yield from _flatten(f"{path}.entry.{number}", dict(zip(name_pair(name, False), pair, strict=True)))
    elif isinstance(value, Mapping):
        for name, member in value.items():
            yield from _flatten(f"{path}.{name}" if path else name, member)
    elif isinstance(value, list):
        for number, member in enumerate(value, 1):
            yield from _flatten(f"{path}.member.{number}", member)
    elif value is not None:
        yield path, value


def _read(element: ElementTree.Element) -> object:
    name = _get_name(element)
    if name in _MAPS:
        return {entry.findtext("{*}key"): entry.findtext("{*}value") for entry in element}
    if name in _LISTS:
        return [{_get_name(field): field.text or "" for field in member} for member in element]
    return element.text or ""


def _get_name(element: ElementTree.Element) -> str:
    return element.tag.rpartition("}")[2]
