"""Converts between a queue's settings and their form fields.

    "4 d"  ──read_settings───►  {"retention_ms": 345_600_000}  ──► queues.create / change_settings
    "4 d"  ◄─write_settings───  Settings(retention_ms=345_600_000)

Times and sizes are read by `cqs.config.units`. Ranges are in `cqs.model.options.table`; the service
checks that the settings are consistent with each other, with the queue's type and with other queues.
"""

import json
import re
from collections.abc import Collection

from cqs.auth.policy import parser
from cqs.config.units import convert_number
from cqs.model import limits
from cqs.model.options.kinds import SECONDS, SWITCH, duration
from cqs.model.options.table import ATTRIBUTES, BY_FIELD, QueueAttribute
from cqs.model.queue import Queue, QueueName, Redrive, RedriveAllow, RedrivePermission, Settings
from cqs.service import queue_rules, queues
from cqs.service.encryption import report_settings
from cqs.service.engine import Engine, Tuning

from ..security.roles import Viewer
from .parse import BadInput, Form
from .problems import Problems

PERMISSIONS = (
    ("", "Not set: any queue"),
    (RedrivePermission.ALLOW_ALL.value, "Any queue"),
    (RedrivePermission.DENY_ALL.value, "No queue"),
    (RedrivePermission.BY_QUEUE.value, "Only these queues"),
)
TAG_LINES_MAX = 200
SETTINGS_BYTES_MAX = 1_000_000
"""The size limit of the form. It fits the largest tags twice (as shown and as entered), with every byte escaped."""
_QUOTED = r'"(?:[^"\\]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*"'
_TAG = re.compile(rf"({_QUOTED}\s*(?==|$)|[^=]*)=?(.*)")
ENCRYPTIONS = (("managed", "Managed by the server (SSE-SQS)"), ("kms", "A KMS key"), ("none", "None"))
_COMPOSED = ("is_fifo", "policy", "redrive", "redrive_allow", "kms_key_id", "kms_reuse_s", "is_sse_managed")
"""The settings whose form fields are written out in the templates."""
_PLAIN = [one for one in ATTRIBUTES.values() if one.field not in _COMPOSED]
PLAIN = sorted(_PLAIN, key=lambda one: one.kind.unit != SECONDS)
"""The attributes whose form fields are generated from the table of attributes. Durations come first."""


def write_hint(one: QueueAttribute) -> str:
    """Returns the help text of an attribute's field, with its range if it has a unit."""
    low, high, unit = one.kind.low, one.kind.high, one.kind.unit
    span = f"{_shown(low)} to {_shown(high)}" if unit == SECONDS else f"{low:,} to {high:,} {unit}"
    return f"{one.help} {span}." if unit else one.help


def write_settings(settings: Settings, owner: Queue | None = None) -> dict[str, str]:
    """Returns what the form shows for these settings, by field name."""
    values = {one.field: _written(one, settings) for one in (*PLAIN, BY_FIELD["is_fifo"], BY_FIELD["kms_reuse_s"])}
    encryption = "kms" if settings.kms_key_id else "managed" if settings.is_sse_managed else "none"
    return (
        values
        | write_redrive(settings.redrive, owner)
        | write_allow(settings.redrive_allow, owner)
        | {"policy": settings.policy, "encryption": encryption, "kms_key_id": "".join(settings.kms_key_id.splitlines())}
    )


def read_settings(
    form: Form, problems: Problems, owner: QueueName, region: str, *, is_fifo: bool, only: Collection[str] | None = None
) -> dict[str, object]:
    """Returns the fields of Settings that the form sets, or that depend on its fields named in `only`. What is wrong is
    left out and added to `problems`, and so is a value that would have no effect."""

    def is_read(*names: str) -> bool:
        return only is None or any(name in only for name in names)

    changes: dict[str, object] = {}
    for one in PLAIN:
        if one.suits(is_fifo=is_fifo) and is_read(one.field):
            with problems.check(one.field):
                changes[one.field] = _read(form, one)
    if is_read("dead_letter", "receive_count_max"):
        with problems.check():
            changes["redrive"] = read_redrive(form, owner, region)
    if is_read("redrive_allow", "allowed_sources"):
        with problems.check("allowed_sources"):
            changes["redrive_allow"] = read_allow(form, owner, region)
    if is_read("encryption", "kms_key_id", "kms_reuse_s"):
        with problems.check():
            changes |= {field: value for field, value in _encryption(form).items() if is_read("encryption", field)}
    if is_read("policy"):
        with problems.check("policy"):
            if policy := form.word("policy"):
                parser.read(policy)
            changes["policy"] = policy
    defaults = write_settings(Settings())
    for name, text in _list_idle(form, is_fifo=is_fifo).items():
        if is_read(name) and form.word(name) not in ("", defaults[name]):
            problems.add(name, text)
    return changes


def _list_idle(form: Form, *, is_fifo: bool) -> dict[str, str]:
    """Returns the fields that have no effect with the form's other values, and a sentence that says why."""
    idle = {
        one.field: f"{one.label}: only a FIFO queue has this setting."
        for one in PLAIN
        if not one.suits(is_fifo=is_fifo)
    }
    if not form.word("dead_letter"):
        idle["receive_count_max"] = "Maximum receives needs a dead-letter queue. Name one, or empty this field."
    if form.word("redrive_allow") != RedrivePermission.BY_QUEUE:
        idle["allowed_sources"] = "This list applies only with “Only these queues”. Choose that, or empty this field."
    if form.word("encryption") != "kms":
        idle["kms_key_id"] = "A key id applies only if the kind is “A KMS key”. Choose that, or empty this field."
        idle["kms_reuse_s"] = (
            "A reuse period applies only if the kind is “A KMS key”. Choose that, or empty this field."
        )
    return idle


async def check_settings(
    engine: Engine, problems: Problems, owner: QueueName, region: str, settings: Settings, changed: Collection[str]
) -> None:
    """Adds to `problems` where the changed settings do not fit the others, or the dead-letter queue."""
    with problems.check("throughput_limit"):
        queue_rules.check_throughput(settings)
    if "redrive" in changed:
        with problems.check("dead_letter"):
            await queues.check_dead_letter_queue(engine, owner, region, settings)


def write_editable(tuning: Tuning, queue: Queue) -> dict[str, str]:
    """Returns what the settings page of a queue shows, by field name."""
    values = write_settings(report_settings(tuning, queue.settings), queue) | {"tags": write_tags(queue.tags)}
    return {name: value for name, value in values.items() if name not in ("is_fifo", "policy")}


def write_redrive(redrive: Redrive | None, owner: Queue | None) -> dict[str, str]:
    """Returns the fields `dead_letter` (a name) and `receive_count_max`."""
    name = _write_arn(redrive.target_arn, owner) if redrive is not None else ""
    return {"dead_letter": name, "receive_count_max": str(redrive.receive_count_max) if redrive is not None else ""}


def read_redrive(form: Form, owner: QueueName, region: str) -> Redrive | None:
    """Reads the redrive policy, or returns none when no queue is named. Raises BadInput."""
    name = form.word("dead_letter")
    if not name:
        return None
    low, high = limits.REDRIVE_COUNT_MIN, limits.REDRIVE_COUNT_MAX
    with Problems() as problems:
        with problems.check("dead_letter"):
            arn = to_arn(name, owner, region)
        count = form.number("receive_count_max", "Maximum receives", low, high, limits.REDRIVE_COUNT_DEFAULT)
    return Redrive(arn, count)


def write_allow(allow: RedriveAllow | None, owner: Queue | None) -> dict[str, str]:
    """Returns the fields `redrive_allow` and `allowed_sources` (names, one per line)."""
    names = [_write_arn(arn, owner) for arn in allow.source_arns] if allow is not None else []
    return {
        "redrive_allow": allow.permission.value if allow is not None else "",
        "allowed_sources": "\n".join(names),
    }


def read_allow(form: Form, owner: QueueName, region: str) -> RedriveAllow | None:
    """Reads the redrive allow policy, or returns none when it is not set. Raises BadInput."""
    choice = form.chosen("redrive_allow", "Queues that may use it", tuple(key for key, _ in PERMISSIONS))
    if not choice:
        return None
    permission = RedrivePermission(choice)
    if permission is not RedrivePermission.BY_QUEUE:
        return RedriveAllow(permission)
    names = form.text("allowed_sources").split()
    if not 1 <= len(names) <= limits.REDRIVE_SOURCES_MAX:
        raise BadInput(f"Queues that may use it: name 1 to {limits.REDRIVE_SOURCES_MAX}, one per line.")
    return RedriveAllow(permission, tuple(to_arn(name, owner, region) for name in names))


def to_arn(name: str, owner: QueueName, region: str) -> str:
    """Returns the ARN of a queue in the owner's account; an ARN is returned unchanged. Raises BadInput."""
    if name.startswith("arn:"):
        return name
    if not limits.QUEUE_NAME.fullmatch(name):
        raise BadInput(f"{name[:100]!r} is not a valid queue name.")
    return f"arn:aws:sqs:{region}:{owner.account}:{name}"


def _write_arn(arn: str, owner: Queue | None) -> str:
    """Returns the queue's name if `to_arn` makes this ARN of it again, else the ARN."""
    name = arn.rpartition(":")[2]
    is_own = owner is not None and limits.QUEUE_NAME.fullmatch(name) and to_arn(name, owner.key, owner.region) == arn
    return name if is_own else arn


def only_changes(settings: Settings, wanted: dict[str, object]) -> dict[str, object]:
    """Returns `wanted` without the values that are already set."""
    return {field: value for field, value in wanted.items() if getattr(settings, field) != value}


def read_tags(text: str) -> dict[str, str]:
    """Parses tags, one `key = value` per line; either may be a JSON string. Raises BadInput."""
    tags: dict[str, str] = {}
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    if len(lines) > TAG_LINES_MAX:
        raise BadInput(f"Tags: at most {limits.TAGS_MAX}.")
    for line in lines:
        key, value = (_unquote(part.strip()) for part in _TAG.findall(line)[0])
        if key in tags:
            raise BadInput(f"Tags: {key!r} is given twice.")
        tags[key] = value
    return tags


def write_tags(tags: dict[str, str]) -> str:
    """Returns a text from which `read_tags` reads exactly these tags, also after a browser has had it."""
    return "\n".join(f"{_quote(key, is_forced='=' in key)} = {_quote(value)}" for key, value in sorted(tags.items()))


def _quote(text: str, *, is_forced: bool = False) -> str:
    if text.isprintable() and text == text.strip() and not text.startswith('"') and not is_forced:
        return text
    return "".join(one if one.isprintable() else json.dumps(one)[1:-1] for one in json.dumps(text, ensure_ascii=False))


def _unquote(text: str) -> str:
    return str(json.loads(text, strict=False)) if re.fullmatch(_QUOTED, text) else text


def read_duration(text: str, label: str, low_s: int, high_s: int, field: str = "") -> int:
    """Parses a duration such as "15 m" into milliseconds, and checks its range. Raises BadInput for the field."""
    time_ms: int | None = duration(low_s, high_s).read(convert_number(text.strip(), SECONDS))
    if time_ms is None:
        span = f"{_shown(low_s)} to {_shown(high_s)}"
        raise BadInput(f"{label}: {span} is needed. Enter a whole number and its unit: s, m, h or d.", field)
    return time_ms


def may_own(viewer: Viewer, account: str) -> bool:
    """Returns whether queues can be created in that account."""
    return viewer.sees(account) and len(account) == 12 and account.isascii() and account.isdigit()


def _read(form: Form, one: QueueAttribute, default: str = "") -> object:
    """Turns what was entered into the API's text, and parses that."""
    kind, text = one.kind, form.word(one.field, default)
    if kind is SWITCH:
        text = str(form.is_on(one.field))
    elif kind.labels:
        text = form.chosen(one.field, one.label, tuple(kind.labels), _written(one, Settings()))
    elif kind.unit == SECONDS:
        text = str(read_duration(text, one.label, kind.low, kind.high) // 1_000)
    elif kind.unit:
        text = str(form.number(one.field, one.label, kind.low, kind.high, unit=kind.unit))
    return one.parse(text)


def _written(one: QueueAttribute, settings: Settings) -> str:
    value = getattr(settings, one.field)
    if one.kind is SWITCH:
        return "1" if value else ""
    return _shown(int(one.kind.write(value))) if one.kind.unit == SECONDS else one.kind.write(value)


def _shown(seconds: int) -> str:
    for unit, size in (("d", 86_400), ("h", 3_600), ("m", 60)):
        if seconds >= size and seconds % size == 0:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"


def _encryption(form: Form) -> dict[str, object]:
    kind = form.chosen("encryption", "Encryption", tuple(key for key, _ in ENCRYPTIONS), "managed")
    key_id = form.word("kms_key_id")
    if kind != "kms":
        return {"kms_key_id": "", "is_sse_managed": kind == "managed"}
    with Problems() as problems:
        if not BY_FIELD["kms_key_id"].kind.read(key_id):
            problems.add("kms_key_id", "Encryption: enter the ID of the KMS key.")
        with problems.check("kms_reuse_s"):
            reuse_s = _read(form, BY_FIELD["kms_reuse_s"], "300")
    return {"kms_key_id": key_id, "is_sse_managed": False, "kms_reuse_s": reuse_s}
