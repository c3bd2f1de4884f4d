"""The answer to a call for an AWS service that CQS lacks, as when `AWS_ENDPOINT_URL` sends every service here.

An SDK shows an error only if it comes in the protocol of its own service.
"""

import re
from html import escape

import msgspec

from cqs.api.request import Head, Reply, Request

CODE = "UnsupportedService"
_SERVED = ("sqs", "sns", "sts")
_SCOPE = re.compile(rb"(?:/|%2[Ff])([A-Za-z0-9-]{1,64})(?:/|%2[Ff])aws4_request")
_SERVICE_IDS = {
    "apigateway": "API Gateway",
    "autoscaling": "Auto Scaling",
    "cloudformation": "CloudFormation",
    "cloudfront": "CloudFront",
    "cognito-idp": "Cognito Identity Provider",
    "dynamodb": "DynamoDB",
    "events": "EventBridge",
    "firehose": "Firehose",
    "kinesis": "Kinesis",
    "lambda": "Lambda",
    "logs": "CloudWatch Logs",
    "monitoring": "CloudWatch",
    "route53": "Route 53",
    "scheduler": "Scheduler",
    "secretsmanager": "Secrets Manager",
    "states": "SFN",
} | {name: name.upper() for name in ("ec2", "ecr", "ecs", "iam", "kms", "s3", "ses", "ssm")}
"""AWS's service ids, by the name in a signature. A service's endpoint variable is named after its id, which its
requests do not contain."""
_VERSION_2_IDS = {"ses": "SESv2", "apigateway": "ApiGatewayV2"}
_TARGET_IDS = {
    b"DynamoDBStreams_20120810": "DynamoDB Streams",
    b"AWSCognitoIdentityProviderService": "Cognito Identity Provider",
}
"""Service ids by the prefix of X-Amz-Target, for calls that are signed with another service's name, or not at all."""
_KNOWN_IDS = {*_SERVICE_IDS.values(), *_VERSION_2_IDS.values(), *_TARGET_IDS.values()}


def find_service(request: Request, head: Head) -> str:
    """Returns the id, or else the signing name, of the service that the request is for; "" = ours, or it does not
    say."""
    if named := _TARGET_IDS.get(head.get(b"x-amz-target", b"").partition(b".")[0]):
        return named
    scope = _SCOPE.search(head.get(b"authorization", b"")) or _SCOPE.search(request.target)
    if scope is None:
        return "S3" if _is_for_s3(request, head) else ""
    name = scope[1].decode().lower()
    if name in _VERSION_2_IDS and request.target.startswith(b"/v2/"):
        return _VERSION_2_IDS[name]
    return "" if name in _SERVED else _SERVICE_IDS.get(name, name)


def _is_for_s3(request: Request, head: Head) -> bool:
    """Recognizes a request for S3 by its upload form, or by its older signature, with which boto3 still presigns
    URLs."""
    if head.get(b"content-type", b"").startswith(b"multipart/form-data"):
        return b'name="key"' in request.body
    names = {pair.partition(b"=")[0] for pair in request.target.partition(b"?")[2].split(b"&")}
    is_presigned = names >= {b"AWSAccessKeyId", b"Signature", b"Expires"} and b"Action" not in names
    return is_presigned or head.get(b"authorization", b"").startswith(b"AWS ")


def explain(service: str) -> str:
    """Returns the error text, which says how to send this service's calls elsewhere."""
    variable = "AWS_ENDPOINT_URL_" + re.sub("[ -]", "_", service.upper())
    if service not in _KNOWN_IDS:
        variable = f"that service's endpoint variable (probably {variable})"
    return (
        f"This server is CQS, which serves SQS and SNS, but not {service}. Set {variable} to send these calls "
        "elsewhere, or change the client's endpoint if your code sets it."
    )


def write_refusal(service: str, request: Request, head: Head, request_id: str) -> Reply:
    """Builds the error reply in the protocol of the other service. No SDK retries it. The answer to HEAD has no body,
    so its status has to tell: 501 Not Implemented."""
    text, content_type = explain(service), head.get(b"content-type", b"")
    headers = [(b"x-amzn-ErrorType", CODE.encode()), (b"X-CQS-Hint", text.encode())]
    error = f"<Error><Type>Sender</Type><Code>{CODE}</Code><Message>{escape(text, quote=False)}</Message></Error>"
    members = {"__type": CODE, "message": text}
    is_form = content_type.startswith(b"application/x-www-form-urlencoded") or b"Action=" in request.target
    if service == "S3":
        content_type, body = b"application/xml", error.encode()
    elif service == "EC2":
        content_type, body = b"text/xml", f"<Response><Errors>{error}</Errors></Response>".encode()
    elif is_form or service in ("Route 53", "CloudFront"):
        content_type, body = b"text/xml", f"<ErrorResponse>{error}</ErrorResponse>".encode()
    elif head.get(b"smithy-protocol") == b"rpc-v2-cbor":
        headers.append((b"smithy-protocol", b"rpc-v2-cbor"))
        content_type, body = b"application/cbor", _encode_cbor(members)
    elif content_type == b"application/x-amz-cbor-1.1":
        body = _encode_cbor(members)
    else:
        content_type, body = b"application/json", msgspec.json.encode(members)
    return Reply(501 if request.method == b"HEAD" else 400, body, content_type.decode(), request_id, tuple(headers))


def _encode_cbor(members: dict[str, str]) -> bytes:
    """Returns a map of fewer than 24 pairs, whose strings have lengths of two bytes (RFC 8949, 3.1)."""
    texts = [text.encode() for pair in members.items() for text in pair]
    return bytes([0xA0 + len(members)]) + b"".join(b"\x79" + len(text).to_bytes(2) + text for text in texts)
