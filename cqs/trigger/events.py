"""Lambda's formats: the records of an SQS event, the filters on them, and the partial batch response. Pure."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from typing import Any

import msgspec

from cqs.errors import ConfigError, InvalidParameter
from cqs.filters import documents, parser

PAYLOAD_BYTES_MAX = 6 * 2**20
"""Of an event, and of a response."""
RECORDS_BYTES_MAX = PAYLOAD_BYTES_MAX - len(b'{"Records":[]}')
"""With a comma for each."""
FILTERS_MAX = 10
_MEMBERS = (
    *("messageId", "receiptHandle", "body", "attributes", "messageAttributes", "md5OfMessageAttributes"),
    *("md5OfBody", "eventSource", "eventSourceARN", "awsRegion"),
)


class FunctionError(Exception):
    """The call has failed, and with it the whole batch."""


def build_record(message: dict[str, Any], queue_arn: str) -> dict[str, Any]:
    attributes = message.get("MessageAttributes", {})
    return {
        "messageId": message["MessageId"],
        "receiptHandle": message["ReceiptHandle"],
        "body": message["Body"],
        "attributes": message["Attributes"],
        "messageAttributes": {name: _build_attribute(value) for name, value in attributes.items()},
        **({"md5OfMessageAttributes": message["MD5OfMessageAttributes"]} if attributes else {}),
        "md5OfBody": message["MD5OfBody"],
        "eventSource": "aws:sqs",
        "eventSourceARN": queue_arn,
        "awsRegion": queue_arn.split(":")[3],
    }


def _build_attribute(value: dict[str, str]) -> dict[str, object]:
    content = {"binaryValue": value["BinaryValue"]} if "BinaryValue" in value else {"stringValue": value["StringValue"]}
    return {**content, "stringListValues": [], "binaryListValues": [], "dataType": value["DataType"]}


def build_event(records: Iterable[bytes]) -> bytes:
    return b'{"Records":[%b]}' % b",".join(records)


class Filters:
    """The patterns have the grammar and the limits of SNS's filter policies."""

    def __init__(self, patterns: Sequence[str | dict[str, Any]]) -> None:
        """Raises ConfigError."""
        if isinstance(patterns, str | dict) or len(patterns) > FILTERS_MAX:
            raise ConfigError(f"expected a list of at most {FILTERS_MAX} filters")
        self._patterns = []
        for text in (one if isinstance(one, str) else json.dumps(one) for one in patterns):
            try:
                self._patterns.append(parser.parse(text, is_for_body=True))
            except InvalidParameter as error:
                reason = str(error).removeprefix("FilterPolicy: ")
                raise ConfigError(f"the filter {text} can't be used: {reason}") from error
            if unknown := {name.partition(".")[0] for name in json.loads(text or "{}")} - {*_MEMBERS, "$or"}:
                reason = f'a record has no member {min(unknown)}; for one of the body, write {{"body": {text}}}'
                raise ConfigError(f"the filter {text} would delete every message: {reason}")

    def accept(self, record: dict[str, Any]) -> bool:
        """Also a record that can't be matched, since it would otherwise be deleted: one that is nested too deeply, or
        whose body only a lenient reader takes for JSON."""
        if not self._patterns:
            return True
        body = record["body"]
        try:
            decoded = json.loads(body)
        except RecursionError:
            return True
        except ValueError:
            decoded = None
        if isinstance(decoded, dict):
            if decoded and not documents.read_body(body):
                return True
            body = msgspec.Raw(body)
        document = documents.read_body(msgspec.json.encode(record | {"body": body}).decode())
        return not document or any(
            one is None or (one.matches(document) and not (isinstance(body, str) and "body" in one.children))
            for one in self._patterns
        )


class _Failure(msgspec.Struct, rename="camel"):
    item_identifier: str


class _Response(msgspec.Struct, rename="camel"):
    batch_item_failures: list[_Failure] | None = None


def read_failures(response: bytes, ids: Collection[str]) -> set[str]:
    """The ids that a partial batch response names. Raises FunctionError for one that fails the whole batch."""
    try:
        decoded: _Response | None = msgspec.json.decode(response.strip() or b"null", type=_Response | None)
    except (ValueError, RecursionError) as error:
        raise FunctionError(f"the partial batch response can't be used: {error}") from None
    failed = {one.item_identifier for one in (decoded and decoded.batch_item_failures) or ()}
    if unknown := failed.difference(ids):
        raise FunctionError(f"the partial batch response names {min(unknown)[:200]!r}, which is not in the batch")
    return failed
