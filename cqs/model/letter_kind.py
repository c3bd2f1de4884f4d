"""Classifies dead letters by source queue, task or body shape, and error, so that similar ones can be grouped and
selected."""

import re

import msgspec

from cqs.model.dead_letter_reason import read_failure
from cqs.model.envelopes import unwrap
from cqs.model.jobs.job_body import read_task
from cqs.model.message import Message
from cqs.model.queue import name_of_arn
from cqs.util.visible import excerpt, visible

KEYS_SHOWN_MAX = 6
_TASK = "task "
_REASON_NAMES = ("error", "errormessage", "error_message", "exception", "reason", "failure", "cause")
_ERROR_MAX, _COMPARED_MAX = 80, 240
_NUMBER = re.compile(r"\b(?=[0-9a-fA-F-]*[0-9])[0-9a-fA-F-]+\b")
"""Matches the numbers and hexadecimal parts of IDs by which errors of one kind differ."""


class Kind(msgspec.Struct, frozen=True, order=True):
    """Describes what similar dead letters share: their source queue, the shape of their bodies, and the error that they
    report, with "#" in place of numbers; "" = none. The shape of a job names its task, and its error is never empty."""

    source: str
    shape: str
    error: str = ""

    @property
    def task(self) -> str:
        """Returns the task's name if the dead letters are background jobs, or else ""."""
        return self.shape.removeprefix(_TASK) if self.shape.startswith(_TASK) else ""


def classify(message: Message) -> Kind:
    """Returns the kind by which a dead letter is grouped with similar ones."""
    name = name_of_arn(message.source_arn) if message.source_arn else None
    source = name.name if name is not None else ""
    if task := read_task(message.body):
        return Kind(source, _TASK + visible(" ".join(task.split())), extract_error(message) or "none reported")
    return Kind(source, describe_shape(unwrap(message.body)), extract_error(message))


def extract_error(message: Message) -> str:
    """Returns the error that the message itself reports, without the parts that differ between messages."""
    line = " ".join(read_error(message)[:_COMPARED_MAX].split())
    return excerpt(_NUMBER.sub("#", line), _ERROR_MAX)


def describe_shape(body: str) -> str:
    """Describes a body by its keys if it is a JSON object, and otherwise by its format."""
    head = body.lstrip()[:1]
    if head in ("{", "["):
        try:
            value: object = msgspec.json.decode(body)
        except ValueError, RecursionError:
            return "broken JSON"
        if isinstance(value, dict):
            names = sorted(str(name) for name in value)
            more = f" +{len(names) - KEYS_SHOWN_MAX}" if len(names) > KEYS_SHOWN_MAX else ""
            shown = ", ".join(excerpt(name, 24) for name in names[:KEYS_SHOWN_MAX])
            shown = shown.replace("\r", "\n")  # as a form sends it back
            return f"{{{shown}{more}}}"
        return "JSON list"
    return "XML" if head == "<" else "text"


def read_error(message: Message) -> str:
    """Returns the error that the message reports in an attribute or in its body, or ""."""
    if reason := read_failure(message.attributes).reason:
        return reason
    for attribute in message.attributes:
        if attribute.name.lower().replace("-", "_") in _REASON_NAMES and not attribute.is_binary:
            return attribute.value.decode("utf-8", "replace")
    body = unwrap(message.body)
    if body.lstrip()[:1] == "{":
        try:
            value: object = msgspec.json.decode(body)
        except ValueError, RecursionError:
            return ""
        if isinstance(value, dict):
            found = [value[name] for name in value if str(name).lower() in _REASON_NAMES]
            return next((one for one in found if isinstance(one, str)), "")
    return ""
