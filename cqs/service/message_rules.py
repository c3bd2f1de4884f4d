"""Rules for a message to be sent: pure checks of a client's input against its queue, with SQS's error texts."""

import re
from hashlib import sha256

import msgspec

from cqs.errors import NO_DEDUP_ID, InvalidMessageContents, InvalidParameterValue, MissingParameter
from cqs.model import limits, numbers
from cqs.model.invocation import Invocation
from cqs.model.jobs.job_id import is_job_id, remove_job_id
from cqs.model.message import Attribute
from cqs.model.queue import Settings

ID_RULE = "can only include alphanumeric and punctuation characters. 1 to 128 in length."
USER, SYSTEM = "(user)", "system"
"""The two kinds of attributes, as SQS's texts name them."""
_WRONG_QUEUE_TYPE = "The request include parameter that is not valid for this queue type."
_CHARACTERS = "#x9 | #xA | #xD | [#x20-#xD7FF] | [#xE000-#xFFFD] | [#x10000-#x10FFFF]"
_NUMBER_RULES = {
    numbers.Fault.PRECISION: f"must contain fewer than {limits.NUMBER_DIGITS_MAX} precision digits",
    numbers.Fault.RANGE: f"must be between 10^{limits.NUMBER_EXPONENT_MIN} and 10^{limits.NUMBER_EXPONENT_MAX}",
}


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
    """Checks a resent or imported message as `check` does, but a job's id does not count towards the limits, and its
    numbers may be as a queue has stored them."""
    added = [one for one in given.attributes if is_job_id(one)]
    for one in added:
        check_attribute(one)
    own = remove_job_id(given.attributes) if len(added) == 1 else given.attributes
    check(msgspec.structs.replace(given, attributes=tuple(map(_excuse_number, own))), settings)


def _excuse_number(attribute: Attribute) -> Attribute:
    """Returns zeros in place of a number that may have been stored. Normalizing may have made it longer than it was
    sent, and earlier releases took numbers ten times as large."""
    value, is_number = attribute.value, attribute.data_type.startswith("Number")
    if not is_number or numbers.find_fault(value.decode(errors="replace"), limits.NUMBER_EXPONENT_MAX + 1):
        return attribute
    return msgspec.structs.replace(attribute, value=b"0" * max(1, len(value) - numbers.GROWTH_MAX))


def check(given: MessageInput, settings: Settings, is_entry: bool = False) -> None:
    """Checks that a queue with these settings takes the message, and raises SQS's error if it does not. SQS words some
    errors differently if the message `is_entry` of a batch."""
    body = given.body
    if not body:
        raise MissingParameter.named("MessageBody")
    if is_ascii := body.isascii():
        for character in () if given.is_printable else limits.BAD_ASCII:
            if character in body:
                _check_body(body)
    else:
        _check_body(body)
    if given.trace_header is not None:
        _check_trace_header(given.trace_header)
    if given.attributes:
        if (count := len(given.attributes)) > limits.ATTRIBUTES_MAX:
            raise InvalidParameterValue(
                f"Number of message attributes [{count}] exceeds the allowed maximum [{limits.ATTRIBUTES_MAX}]."
            )
        for attribute in given.attributes:
            check_attribute(attribute)
    if (len(body) if is_ascii and not given.attributes else size_of(given)) > settings.message_size_max:
        raise InvalidParameterValue(
            f"One or more parameters {'cannot be validated' if is_entry else 'are invalid'}. "
            f"Reason: Message must be shorter than {settings.message_size_max} bytes."
        )
    if settings.is_fifo and not given.group:
        raise MissingParameter.named("MessageGroupId")
    if given.group is not None:
        check_id("MessageGroupId", given.group, is_entry)
    if settings.is_fifo:
        _check_fifo(given, settings, is_entry)
    elif given.dedup_id:
        raise _refuse_id(given.dedup_id, "MessageDeduplicationId", _WRONG_QUEUE_TYPE, is_entry)


def check_attempt(settings: Settings, attempt_id: str) -> None:
    """Checks a receive's attempt id, which only a FIFO queue takes. Raises InvalidParameterValue."""
    if attempt_id and not settings.is_fifo:
        raise InvalidParameterValue.of(attempt_id, "ReceiveRequestAttemptId", _WRONG_QUEUE_TYPE)
    if attempt_id:
        check_id("ReceiveRequestAttemptId", attempt_id)


def check_id(parameter: str, value: str, is_entry: bool = False) -> None:
    """Checks a group, deduplication or attempt id: 1 to 128 printable ASCII characters, no space."""
    if not limits.GROUP_OR_DEDUP_ID.fullmatch(value):
        raise _refuse_id(value, parameter, f"{parameter} {ID_RULE}", is_entry)


def _refuse_id(value: str, parameter: str, reason: str, is_entry: bool) -> InvalidParameterValue:
    if is_entry:
        return InvalidParameterValue(reason.removesuffix("."))
    return InvalidParameterValue.of(value, parameter, reason)


def dedup_id_of(given: MessageInput, settings: Settings) -> str:
    """Returns the explicit deduplication id, else the body's SHA-256 if the queue has content-based deduplication, else
    "". Call it for a FIFO queue, after `check`."""
    if given.dedup_id is not None or not settings.is_content_dedup:
        return given.dedup_id or ""
    return sha256(given.body.encode()).hexdigest()


def _check_fifo(given: MessageInput, settings: Settings, is_entry: bool) -> None:
    if given.dedup_id is not None:
        check_id("MessageDeduplicationId", given.dedup_id, is_entry)
    elif not settings.is_content_dedup:
        raise InvalidParameterValue(NO_DEDUP_ID)
    if given.delay_ms:
        raise InvalidParameterValue.of(given.delay_ms // 1000, "DelaySeconds", _WRONG_QUEUE_TYPE)


def _check_body(body: str) -> None:
    if not body.isprintable() and (found := limits.BAD_CHARACTER.search(body)):
        raise InvalidMessageContents(
            f"Invalid binary character {_quote(found)} was found in the message body, "
            f"the set of allowed characters is {_CHARACTERS}."
        )


def _check_trace_header(text: str) -> None:
    _check_text("AWSTraceHeader", text, SYSTEM)
    if len(text) > limits.TRACE_HEADER_MAX:
        raise InvalidParameterValue(
            f"Message system attribute 'AWSTraceHeader' must have at most {limits.TRACE_HEADER_MAX} characters."
        )


def check_attribute(attribute: Attribute, kind: str = USER) -> None:
    """Checks the name, type and value of a USER or SYSTEM attribute. Raises InvalidParameterValue."""
    name, data_type = attribute.name, attribute.data_type
    if not limits.ATTRIBUTE_NAME.fullmatch(name):
        raise InvalidParameterValue(_explain_name(name))
    if len(data_type) > limits.ATTRIBUTE_TYPE_MAX or not limits.ATTRIBUTE_TYPE.fullmatch(data_type):
        raise refuse_type(name, data_type, kind)
    if not attribute.value:
        raise InvalidParameterValue(
            f"Message {kind} attribute '{name}' must contain a non-empty value of type '{data_type}'."
        )
    if data_type.startswith("Binary"):
        return
    text = attribute.value.decode(errors="surrogatepass")
    _check_text(name, text, kind)
    if data_type.startswith("Number") and (fault := numbers.find_fault(text)):
        if fault is numbers.Fault.NOT_A_NUMBER:
            raise InvalidParameterValue(f"Can't cast the value of message {kind} attribute '{name}' to a number.")
        raise InvalidParameterValue(f"Message {kind} attribute '{name}' number value [{text}] {_NUMBER_RULES[fault]}.")


def refuse_type(name: str, data_type: str, kind: str) -> InvalidParameterValue:
    """Returns the error for an attribute whose data type is not valid."""
    if not data_type:
        return InvalidParameterValue(f"Message {kind} attribute '{name}' must contain a non-empty attribute type.")
    if len(data_type) > limits.ATTRIBUTE_TYPE_MAX:
        return InvalidParameterValue(
            f"Message {kind} attribute type must be shorter than {limits.ATTRIBUTE_TYPE_MAX} bytes."
        )
    if found := limits.BAD_CHARACTER.search(data_type):
        return InvalidParameterValue(
            f"Message {kind} attribute '{name}' type contains invalid binary character {_quote(found)}. "
            f"You must use only the following sets of supported characters: {_CHARACTERS}."
        )
    return InvalidParameterValue(
        f"The type of message {kind} attribute '{name}' is invalid. You must use only the following supported "
        "type prefixes: Binary, Number, String."
    )


def _check_text(name: str, text: str, kind: str) -> None:
    if not text.isprintable() and (found := limits.BAD_CHARACTER.search(text)):
        raise InvalidParameterValue(
            f"Message {kind} attribute '{name}' value contains invalid binary character {_quote(found)}. "
            f"You must use only the following supported characters: {_CHARACTERS}."
        )


def _explain_name(name: str) -> str:
    if not name:
        return "The request must contain non-empty message (user) attribute names."
    if name.lower().startswith(("aws.", "amazon.")):
        return (
            "You can't use message attribute names beginning with 'AWS.' or 'Amazon'. "
            "These strings are reserved for internal use."
        )
    if len(name) > limits.ATTRIBUTE_NAME_MAX:
        rule = f"must be shorter than {limits.ATTRIBUTE_NAME_MAX} bytes"
    elif found := re.search(r"[^\w.-]", name):
        rule = (
            f"contains invalid non-alphanumeric character {_quote(found)}. "
            "You can use only alphanumeric characters, hyphens (-), underscores (_), or periods (.)"
        )
    elif "." in (name[0], name[-1]):
        rule = f"must not {'begin' if name[0] == '.' else 'end'} with character '.'"
    else:
        rule = "must not have successive '.' characters"
    return f"Message (user) attribute name {rule}."


def _quote(character: re.Match[str]) -> str:
    return f"'#x{ord(character[0]):X}'"
