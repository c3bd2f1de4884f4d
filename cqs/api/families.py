"""Describes the three APIs, called families, that share the server's port: SQS, SNS and STS. `negotiate` tells which
one a request is for. Another API needs its own table of actions, a codec in `protocol/`, and a record here."""

from collections.abc import Callable

import msgspec

from cqs.api.errors import WireError, to_sns_error, to_wire_error
from cqs.api.operations import BY_TARGET, EXTENDED, TARGET_PREFIX
from cqs.api.protocol.codec import Codec
from cqs.api.protocol.elasticmq import StatisticsCodec, is_for_statistics
from cqs.api.protocol.json import JsonCodec
from cqs.api.protocol.localstack import JsonPeekCodec, QueryPeekCodec, is_for_peek
from cqs.api.protocol.query import QueryCodec
from cqs.api.protocol.sns import SnsCodec, find_word, is_for_sns
from cqs.api.protocol.sts import StsCodec, is_for_sts
from cqs.api.request import Head, Request
from cqs.errors import SqsError

_TARGET = TARGET_PREFIX.encode()
JSON_CODECS = {False: JsonCodec(EXTENDED), True: JsonCodec(BY_TARGET)}
"""The JSON codecs of an open server, by whether the server is strict."""
EXACT_CODECS = {False: JsonCodec(EXTENDED, is_exact=True), True: JsonCodec(BY_TARGET, is_exact=True)}
"""The JSON codecs of a server that is not open, by whether the server is strict."""
_QUERY, _QUERY_AS_JSON = QueryCodec(is_json=False), QueryCodec(is_json=True)
_STATISTICS = StatisticsCodec()
_SNS = {is_json: SnsCodec(is_json=is_json) for is_json in (False, True)}
_STS = {is_json: StsCodec(is_json=is_json) for is_json in (False, True)}
_SDK_HEADERS = (b"amz-sdk-invocation-id", b"aws-sdk-invocation-id")
_SDK_AGENTS = (b"aws-sdk-", b"aws-cli/", b"Boto3/", b"Botocore/")


class Family(msgspec.Struct, frozen=True, kw_only=True):
    """Describes how the requests of one API (SQS, SNS or STS) are recognized, signed, refused and traced."""

    signing_name: str
    """The service name in its requests' signatures. It also begins the names of their trace spans."""
    find_codec: Callable[[Request, Head, bool], Codec | None]
    """Returns a request's codec, or None if the request is not recognized. The last argument says whether the server is
    strict, and so serves only AWS's actions."""
    to_error: Callable[[SqsError], tuple[WireError, str]]
    """Returns an error's wire form and text."""
    is_role_checked_first: bool
    """Whether the dispatcher checks the caller's role. If not, each action must, together with its resource."""
    messaging_system: str
    """The API's name in OpenTelemetry's conventions, or "" if it is no messaging system."""
    is_send_traced: bool
    """Whether a span describes the sends that its call makes. A publish is described once, not for each copy."""


def _find_sqs_codec(request: Request, head: Head, is_strict: bool) -> Codec | None:
    is_peek = request.target != b"/" and is_for_peek(request)
    content_type = head.get(b"content-type", b"")
    if request.method == b"POST" and (
        content_type.startswith(b"application/x-amz-json") or _has_json_target(head, content_type)
    ):
        return JsonPeekCodec(is_strict=is_strict) if is_peek else JSON_CODECS[is_strict]
    if is_peek:
        return QueryPeekCodec(is_json=_accepts_json(head), is_strict=is_strict)
    return _STATISTICS if request.method == b"GET" and is_for_statistics(request) else None


def _has_json_target(head: Head, content_type: bytes) -> bool:
    """Returns whether the request names its action as the JSON protocol does. With the content type of a form, the
    prefix of X-Amz-Target decides. Perl's Amazon::SQS::Simple sends `AmazonSQSv20121105.SendMessage` with real forms,
    and curl labels any body as a form."""
    target = head.get(b"x-amz-target")
    is_form = content_type.lower().startswith(b"application/x-www-form-urlencoded")
    return target is not None and (target.startswith(_TARGET) or not is_form)


def _accepts_json(head: Head) -> bool:
    return head.get(b"accept", b"").startswith(b"application/json")


def _wants_json(request: Request, head: Head) -> bool:
    """Returns whether a caller of SNS or STS asks for JSON: by its Accept header, or by a parameter, as boto 2 does.
    A header that also admits XML gets XML, since it is the default of libraries such as axios. AWS's SDKs read only
    XML, whatever header an HTTP library or a proxy adds to their requests."""
    if not _accepts_json(head) or b"*" in head[b"accept"] or b"xml" in head[b"accept"]:
        return find_word(request, b"ContentType=") == "JSON"
    return not (any(name in head for name in _SDK_HEADERS) or head.get(b"user-agent", b"").startswith(_SDK_AGENTS))


def _to_common_error(error: SqsError) -> tuple[WireError, str]:
    return to_wire_error(error), error.text


SQS = Family(
    signing_name="sqs",
    find_codec=_find_sqs_codec,
    to_error=_to_common_error,
    is_role_checked_first=True,
    messaging_system="aws_sqs",
    is_send_traced=True,
)
SNS = Family(
    signing_name="sns",
    find_codec=lambda request, head, is_strict: _SNS[_wants_json(request, head)] if is_for_sns(request) else None,
    to_error=to_sns_error,
    is_role_checked_first=False,
    messaging_system="aws.sns",
    is_send_traced=False,
)
STS = Family(
    signing_name="sts",
    find_codec=lambda request, head, is_strict: _STS[_wants_json(request, head)] if is_for_sts(request) else None,
    to_error=_to_common_error,
    is_role_checked_first=True,
    messaging_system="",
    is_send_traced=False,
)
FAMILIES = (SQS, SNS, STS)
"""All families, in the order in which they are asked. SQS takes every POST in JSON, so another family with JSON goes
before it."""
DEFAULT = SQS


def negotiate(request: Request, head: Head, is_strict: bool, is_open: bool = True) -> tuple[Family, Codec]:
    """Returns the API that a request is for, and the codec of its protocol. A request that no family recognizes is read
    as a form for SQS. Only an open server takes `application/json` for the JSON protocol."""
    for family in FAMILIES:
        codec = family.find_codec(request, head, is_strict)
        if codec is JSON_CODECS[is_strict] and not is_open:
            is_plain_json = head.get(b"content-type", b"").startswith(b"application/json")
            return family, _QUERY if is_plain_json else EXACT_CODECS[is_strict]
        if codec is not None:
            return family, codec
    return DEFAULT, _QUERY_AS_JSON if _accepts_json(head) else _QUERY
