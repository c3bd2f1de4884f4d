"""Rules for a message to be sent: pure checks of a client's input against its queue, with SQS's error texts."""

import re
from collections.abc import Sequence
from decimal import Decimal, InvalidOperation
from hashlib import sha256

import msgspec

from cqs.errors import NO_DEDUP_ID, InvalidMessageContents, InvalidParameterValue, MissingParameter
from cqs.model import limits
from cqs.model.invocation import Invocation
from cqs.model.jobs.job_id import is_job_id, remove_job_id
from cqs.model.message import Attribute
from cqs.model.queue import Settings

NUMBER = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d{1,4})?", re.ASCII)
"""Matches the value of a Number attribute. The pattern is unambiguous, so that matching takes linear time: a value has
up to a million digits."""
ID_RULE = "can only include alphanumeric and punctuation characters. 1 to 128 in length."


class MessageInput(msgspec.Struct, frozen=True, gc=False):
    """Holds a message as its sender gave it, before it has an id. If `delay_ms` is None, the queue's delay applies."""

    body: str
    attributes: tuple[Attribute, ...] = ()
    delay_ms: int | None = None
    trace_header: str | None = None
    group: str | None = None
    dedup_id: str | None = None
    md5: bytes = b""
    """The body's digest, if it is known already."""
    invocation: Invocation | None = None
    is_printable: bool = False
    """Whether the body is known to have no control character of ASCII."""
    is_encrypted: bool = False
    """Whether it is the copy of an encrypted message, and so must be encrypted in any queue."""


def size_of(given: MessageInput) -> int:
    """Returns the bytes that count towards SQS's limits: the body, and the names, types and values of attributes."""
    body = given.body
    size = len(body) if body.isascii() else len(body.encode(errors="surrogatepass"))
    return size + sum(attribute.size for attribute in given.attributes) if given.attributes else size


def check_copy(given: MessageInput, settings: Settings) -> None:
    """Checks a resent or imported message as `check` does, but a job's id does not count towards the limits."""
    added = [one for one in given.attributes if is_job_id(one)]
    for one in added:
        check_attribute(one)
    if len(added) == 1:
        given = msgspec.structs.replace(given, attributes=remove_job_id(given.attributes))
    check(given, settings)


def check(given: MessageInput, settings: Settings) -> None:
    """Checks that a queue with these settings takes the message, and raises SQS's error if it does not."""
    body = given.body
    if not body:
        raise MissingParameter.named("MessageBody")
    if is_ascii := body.isascii():
        for character in () if given.is_printable else limits.BAD_ASCII:
            if character in body:
                raise InvalidMessageContents
    else:
        _check_text(body)
    if given.trace_header is not None:
        _check_trace_header(given.trace_header)
    if given.attributes:
        _check_attributes(given.attributes)
    if (len(body) if is_ascii and not given.attributes else size_of(given)) > settings.message_size_max:
        raise InvalidParameterValue(
            f"One or more parameters are invalid. Reason: Message must be shorter than "
            f"{settings.message_size_max} bytes."
        )
    if given.group is not None:
        check_id("MessageGroupId", given.group)
    if settings.is_fifo:
        _check_fifo(given, settings)
    elif given.dedup_id:
        raise InvalidParameterValue.of(
            given.dedup_id,
            "MessageDeduplicationId",
            "The request include parameter that is not valid for this queue type.",
        )


def check_attempt(settings: Settings, attempt_id: str) -> None:
    """Checks a receive's attempt id, which only a FIFO queue takes. Raises InvalidParameterValue."""
    if attempt_id and not settings.is_fifo:
        raise InvalidParameterValue.of(
            attempt_id,
            "ReceiveRequestAttemptId",
            "The request include parameter that is not valid for this queue type.",
        )
    if attempt_id:
        check_id("ReceiveRequestAttemptId", attempt_id)


def check_id(parameter: str, value: str) -> None:
    """Checks a group, deduplication or attempt id: 1 to 128 printable ASCII characters, no space."""
    if not limits.GROUP_OR_DEDUP_ID.fullmatch(value):
        raise InvalidParameterValue.of(value, parameter, f"{parameter} {ID_RULE}")


def dedup_id_of(given: MessageInput, settings: Settings) -> str:
    """Returns the explicit deduplication id, else the body's SHA-256 if the queue has content-based deduplication, else
    "". Call it for a FIFO queue, after `check`."""
    if given.dedup_id is not None or not settings.is_content_dedup:
        return given.dedup_id or ""
    return sha256(given.body.encode()).hexdigest()


def _check_fifo(given: MessageInput, settings: Settings) -> None:
    if given.group is None:
        raise MissingParameter.named("MessageGroupId")
    if given.dedup_id is not None:
        check_id("MessageDeduplicationId", given.dedup_id)
    elif not settings.is_content_dedup:
        raise InvalidParameterValue(NO_DEDUP_ID)
    if given.delay_ms:
        raise InvalidParameterValue.of(
            given.delay_ms // 1000,
            "DelaySeconds",
            "The request include parameter that is not valid for this queue type.",
        )


def _check_trace_header(text: str) -> None:
    _check_text(text)
    if len(text) > limits.TRACE_HEADER_MAX:
        raise InvalidParameterValue(
            f"Message (system) attribute 'AWSTraceHeader' must have at most {limits.TRACE_HEADER_MAX} characters."
        )


def _check_text(text: str) -> None:
    if not text.isprintable() and limits.BAD_CHARACTER.search(text):
        raise InvalidMessageContents


def _check_attributes(attributes: Sequence[Attribute]) -> None:
    if len(attributes) > limits.ATTRIBUTES_MAX:
        raise InvalidParameterValue(
            f"Number of message attributes [{len(attributes)}] exceeds the allowed maximum [{limits.ATTRIBUTES_MAX}]."
        )
    for attribute in attributes:
        check_attribute(attribute)


def check_attribute(attribute: Attribute) -> None:
    """Checks the name, type and value of a message attribute. Raises InvalidParameterValue."""
    name = attribute.name
    if not limits.ATTRIBUTE_NAME.fullmatch(name):
        raise InvalidParameterValue(_name_fault(name))
    if len(attribute.data_type) > limits.ATTRIBUTE_TYPE_MAX or not limits.ATTRIBUTE_TYPE.fullmatch(attribute.data_type):
        raise InvalidParameterValue(
            f"The type of message (user) attribute '{name}' is invalid. You must use only the following supported "
            "type prefixes: Binary, Number, String."
        )
    if not attribute.value:
        kind = attribute.data_type.partition(".")[0]
        raise InvalidParameterValue(
            f"Message (user) attribute '{name}' must contain a non-empty value of type '{kind}'."
        )
    if attribute.is_binary:
        return
    text = attribute.value.decode(errors="surrogatepass")
    try:
        _check_text(text)
    except InvalidMessageContents as error:
        raise InvalidParameterValue(f"Message (user) attribute '{name}': {error}") from error
    if attribute.data_type.startswith("Number"):
        _check_number(name, text)


def _name_fault(name: str) -> str:
    if name.lower().startswith(("aws.", "amazon.")):
        return f"You can't use message attribute names beginning with 'AWS.' or 'Amazon.': '{name}' is reserved."
    if len(name) > limits.ATTRIBUTE_NAME_MAX:
        return f"Length of message attribute name must be less than {limits.ATTRIBUTE_NAME_MAX} bytes."
    return (
        f"Message (user) attribute name '{name}' is invalid: use letters, digits, underscore, hyphen and period, "
        "without a period at the start or the end, or two in a row."
    )


def _check_number(name: str, text: str) -> None:
    fault = InvalidParameterValue(f"Can't cast the value of message (user) attribute '{name}' to a number.")
    if not NUMBER.fullmatch(text):
        raise fault
    try:
        number = Decimal(text)
    except InvalidOperation as error:
        raise fault from error
    digits = len(bytes(number.as_tuple().digits).rstrip(b"\0"))
    is_in_range = number == 0 or limits.NUMBER_EXPONENT_MIN <= number.adjusted() <= limits.NUMBER_EXPONENT_MAX
    if digits > limits.NUMBER_DIGITS_MAX or not is_in_range:
        raise fault
