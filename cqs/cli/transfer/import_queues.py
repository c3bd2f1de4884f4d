"""Creates the queues of an export, in the caller's account and region.

Archives, and attributes that name queues, are set once all queues exist, so their order does not matter. A
RedriveAllowPolicy comes last: it may have been narrowed after a queue began to use that dead-letter queue. Until then a
queue has the tag UNFINISHED, by which the repeat of an interrupted import tells it from one that was there before.
"""

import json
import math
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Protocol

from msgspec.structs import replace

from cqs.cli.transfer import Notify
from cqs.cli.transfer.copying import to_queue_entry
from cqs.cli.transfer.export_format import BadLine, QueueLine
from cqs.cli.transfer.pool_calls import read_own_limits, write_own_limits
from cqs.cli.transfer.unused_tags import set_aside_unused
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.client.pauses import find_end_ms, list_tagged_pauses, read_pauses
from cqs.errors import CqsError
from cqs.model.limits import RETENTION_S_MAX, TAGS_MAX
from cqs.model.options.pause_end import describe_pause
from cqs.model.options.table import ARCHIVE, PAUSED
from cqs.model.options.tag_names import UNFINISHED, find_unused_tags
from cqs.shapes.extensions import ImportEntry, PeekedMessage

_LINKS = ("RedrivePolicy", "Policy", "RedriveAllowPolicy")
_ARN = re.compile(r"arn:[a-z-]+:(?P<service>sqs|sns):(?P<region>[\w*?-]*):(?P<account>[0-9]{12}):(?P<name>[\w.*?-]+)")


class HasArn(Protocol):
    """Stands for an imported queue or topic where only its new ARN is needed."""

    @property
    def arn(self) -> str: ...


@dataclass(frozen=True, slots=True)
class Target:
    """Pairs a queue of the export with its URL and attributes on the server. `number` is its line in the export, and
    `is_marked` says whether it has the tag UNFINISHED."""

    number: int
    line: QueueLine
    url: str
    attributes: Mapping[str, str]
    is_new: bool
    is_marked: bool

    @property
    def arn(self) -> str:
        return self.attributes["QueueArn"]


def create_queues(client: Client, lines: Mapping[int, QueueLine], warn: Notify) -> dict[str, Target]:
    """Creates the queues that the server lacks. Takes the queues by their line numbers and returns them by name. One
    that exists is not changed; a warning says how it differs. Raises BadLine."""
    targets: dict[str, Target] = {}
    for number, line in lines.items():
        with blaming(number):
            targets[line.name] = _create(client, number, line, warn)
            _carry_pause(client, targets[line.name], warn)
    for target in targets.values():
        if target.is_new and (archive := ARCHIVE.find(target.line.tags)):
            with blaming(target.number):
                _link_archive(client, target, archive, warn)
    for name in _LINKS:
        for target in targets.values():
            if target.is_new and target.line.attributes.get(name):
                text = translate_arns(target.line.attributes[name], target, targets)
                if target.attributes.get(name) != text:
                    with blaming(target.number):
                        _link(client, target, name, text, warn)
    for target in targets.values():
        if not target.is_new:
            warn_of_differences(client, target, targets, warn)
        elif target.is_marked:
            with blaming(target.number):
                client.call("UntagQueue", QueueUrl=target.url, TagKeys=[UNFINISHED])
    return targets


def mark_unfinished(tags: Mapping[str, str], *, has_more_steps: bool) -> dict[str, str]:
    """Returns the tags to create a queue or topic with. UNFINISHED is added if more steps follow and there is room for
    another tag."""
    return {**tags, UNFINISHED: "unfinished"} if has_more_steps and len(tags) < TAGS_MAX else dict(tags)


def find_dead_letter_arn(redrive_policy: str) -> str:
    """Returns the ARN that a redrive policy names, or an empty string."""
    return found[0] if (found := _ARN.search(redrive_policy)) else ""


def build_entry(message: PeekedMessage, target: Target, targets: Mapping[str, Target]) -> ImportEntry:
    """Returns the entry that stores a message in this queue."""
    entry = to_queue_entry(message, target.line, lambda arn: targets.get(arn.rpartition(":")[2], target).line)
    source_arn = entry.dead_letter_queue_source_arn or ""
    return replace(entry, dead_letter_queue_source_arn=translate_arns(source_arn, target, targets) or None)


def translate_arns(text: str, owner: Target, targets: Mapping[str, Target]) -> str:
    """Rewrites the ARNs of queues in the account that `owner` came from."""
    return rewrite_arns(text, "sqs", owner.line.arn, owner.arn, targets)


def rewrite_arns(text: str, service: str, old: str, new: str, targets: Mapping[str, HasArn]) -> str:
    """Rewrites the ARNs and ARN patterns in `text` that belong to this service and to the account of the ARN `old`. A
    name that is in `targets` gets its target's ARN, and any other name gets the account and region of the ARN `new`.
    Other ARNs, such as principals, stay."""
    _, partition, _, new_region, account, _ = new.split(":")

    def translate(arn: re.Match[str]) -> str:
        if arn["service"] != service or f":{arn['account']}:" not in old:
            return arn[0]
        is_pattern = "*" in arn["region"] or "?" in arn["region"]
        if arn["name"] in targets and not is_pattern:
            return targets[arn["name"]].arn
        return f"arn:{partition}:{service}:{arn['region'] if is_pattern else new_region}:{account}:{arn['name']}"

    return _ARN.sub(translate, text)


def _create(client: Client, number: int, line: QueueLine, warn: Notify) -> Target:
    url = client.find_queue(line.name)
    is_new = url is None
    if url is None:
        plain = {name: value for name, value in line.attributes.items() if name not in _LINKS}
        archive = ARCHIVE.find(line.tags)
        has_more_steps = bool(line.tenants or line.pause or archive) or plain != line.attributes
        tags = set_aside_unused(line.name, line.tags, find_unused_tags(line.name, line.tags), warn)
        tags = mark_unfinished(tags, has_more_steps=has_more_steps)
        if archive:
            del tags[ARCHIVE.name]
        url = client.call("CreateQueue", QueueName=line.name, Attributes=plain, tags=tags or None)["QueueUrl"]
    else:
        tags = client.call("ListQueueTags", QueueUrl=url).get("Tags", {})
    if is_new := is_new or UNFINISHED in tags:
        for tenant, own in (line.tenants or {}).items():
            write_own_limits(client, url, tenant, own)
    attributes = client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])["Attributes"]
    return Target(number, line, url, attributes, is_new, UNFINISHED in tags)


def _carry_pause(client: Client, target: Target, warn: Notify) -> None:
    """Gives a new queue what is left of its original's untagged pause, and tells of any pause."""
    line, name = target.line, target.line.name
    if not target.is_new:
        with suppress(CallFailed), optional_calls():
            if until_ms := find_end_ms(read_pauses(client, target.url)):
                warn(describe_pause(name, until_ms, "the imported messages will wait"))
            elif line.untagged_left_ms:
                warn(f"{name} exists and delivers, although its original is paused")
        return
    if line.pause and (left_ms := line.untagged_left_ms):
        seconds = line.pause.paused_until and min(math.ceil(left_ms / 1_000), RETENTION_S_MAX)
        try:
            client.call("PauseQueue", QueueUrl=target.url, Seconds=seconds)
        except CallFailed as error:
            if error.is_transient:
                raise
            warn(f"{name} could not be paused like its original: {error}")
            return
        if list_tagged_pauses(line.tags):  # PauseQueue removes a tag that ends later.
            client.call("TagQueue", QueueUrl=target.url, Tags={PAUSED.name: line.tags[PAUSED.name]})
    if line.is_paused:
        warn(f"{name} is created paused, like its original; `cqs resume {name}` lets it deliver")


def _link(client: Client, target: Target, name: str, text: str, warn: Notify) -> None:
    """Sets an attribute that names other queues. It only warns of a missing dead-letter queue, which may have been
    deleted, or left out of the export."""
    dead = find_dead_letter_arn(text) if name == "RedrivePolicy" else ""
    if dead and client.find_queue(dead) is None:
        warn(f"{target.line.name} gets no RedrivePolicy: there is no queue {dead.rpartition(':')[2]}")
    else:
        client.call("SetQueueAttributes", QueueUrl=target.url, Attributes={name: text})


def _link_archive(client: Client, target: Target, archive: str, warn: Notify) -> None:
    """Gives a new queue its archive. It only warns of a missing one, as `_link` does."""
    if client.find_queue(archive) is None:
        warn(f"{target.line.name} gets no archive: there is no queue {archive}")
    else:
        client.call("TagQueue", QueueUrl=target.url, Tags={ARCHIVE.name: archive})


def warn_of_differences(client: Client, target: Target, targets: Mapping[str, Target], warn: Notify) -> None:
    with blaming(target.number):
        tags = client.call("ListQueueTags", QueueUrl=target.url).get("Tags", {})
        tenants = read_own_limits(client, target.url) if target.line.tenants else {}
    different = [
        name
        for name, value in target.line.attributes.items()
        if _normalize(target.attributes.get(name, ""))
        != _normalize(translate_arns(value, target, targets) if name in _LINKS else value)
    ]
    different += [f"tag {name}" for name, value in target.line.tags.items() if tags.get(name) != value]
    if any(tenants.get(name) != own for name, own in (target.line.tenants or {}).items()):
        different.append("set of tenants' limits")
    if different:
        warn(f"{target.line.name} exists and keeps its settings; the export has another {', '.join(different)}")


def _normalize(value: str) -> object:
    """Returns an attribute's value in a form that can be compared. Servers differ in how they lay out JSON, and in
    whether they quote its numbers."""
    try:
        return json.loads(value, parse_int=str)
    except ValueError, RecursionError:
        return value


@contextmanager
def blaming(number: int) -> Iterator[None]:
    """Turns a CqsError of the block into a BadLine with this line number."""
    try:
        yield
    except BadLine:
        raise
    except CqsError as error:
        raise BadLine(number, str(error)) from error
