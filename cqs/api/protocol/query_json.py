"""The Query protocol's responses for clients that accept JSON, in a dialect that AWS uses only here:

    {"ReceiveMessageResponse": {
        "ReceiveMessageResult": {"messages": [{"Body": "x", "Attributes": [{"Name": "SenderId", "Value": "A…"}],
                                               "MessageAttributes": null, …}]},        omitted if there is no output
        "ResponseMetadata": {"RequestId": "…"}}}

Missing members are null. In SQS, so are empty ones; its maps are lists of pairs, and two lists have lower-case names.
SNS and STS write maps as objects, and an empty list as such.
"""

from collections.abc import Mapping

import msgspec

from cqs.api.errors import WireError
from cqs.shapes.shape import MAP_KEYS, Shape, list_query_fields

CONTENT_TYPE = "application/json"
_LOWER = {"Messages": "messages", "QueueUrls": "queueUrls"}


def encode(action: str, output: Shape | None, request_id: str) -> bytes:
    """Returns the body for a successful call. `output` is None if the action has none."""
    response: dict[str, object] = {"ResponseMetadata": {"RequestId": request_id}}
    if output is not None:
        response[f"{action}Result"] = _members(output)
    return msgspec.json.encode({f"{action}Response": response})


def encode_error(entry: WireError, text: str, request_id: str) -> bytes:
    error = {"Type": entry.fault, "Code": entry.query_code, "Message": text, "Detail": None}
    return msgspec.json.encode({"Error": error, "RequestId": request_id})


def encode_sns_error(entry: WireError, text: str, request_id: str) -> bytes:
    """Returns the body for a failed call of SNS or STS, which has no `Detail`."""
    error = {"Code": entry.query_code, "Message": text, "Type": entry.fault}
    return msgspec.json.encode({"Error": error, "RequestId": request_id})


def _members(shape: Shape) -> dict[str, object]:
    members = {}
    for element, field in list_query_fields(type(shape)):
        value = getattr(shape, field.name)
        if shape.IS_FLATTENED or not isinstance(value, Mapping):
            value = _plain(value, element)
        is_missing = value in ("", []) if shape.IS_FLATTENED else value == "" and not field.required
        members[_LOWER.get(field.encode_name, field.encode_name)] = None if is_missing else value
    return members


def _plain(value: object, element: str) -> object:
    """Converts a member's value to lists and dictionaries. `element` is the member's name in the Query protocol."""
    if isinstance(value, Shape):
        return _members(value)
    if isinstance(value, list):
        return [_plain(item, "") for item in value]
    if isinstance(value, Mapping):
        key_name = MAP_KEYS.get(element, "Name")
        return [{key_name: key, "Value": _plain(item, "")} for key, item in value.items()]
    return value
