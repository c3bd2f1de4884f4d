"""Translates the YAML file of goaws, another SQS and SNS server, into CQS's settings, queues and topics. If the file
has several environments, it reads `Local`, as goaws does by default."""

import json
import re
from typing import Any

import yaml

from cqs.config.cloudformation.syntax import describe_mistake
from cqs.config.foreign import LENIENCY, Section, describe_ignored, to_dead_letter, to_table
from cqs.config.topics import WEBHOOK_URL
from cqs.errors import InvalidParameter
from cqs.model.filters import mistakes, parser
from cqs.model.limits import TOPIC_NAME
from cqs.model.topic import WEBHOOK_PROTOCOLS, mask_password, redact_url
from cqs.util.json_syntax import find_mistake

_PORT_DEFAULT = "4100"
_ATTRIBUTES = ("VisibilityTimeout", "ReceiveMessageWaitTimeSeconds", "MaximumMessageSize", "MessageRetentionPeriod")
_BOOLEANS = dict.fromkeys(("true", "yes", "y", "on"), True) | dict.fromkeys(("false", "no", "n", "off", ""), False)


class _Loader(yaml.SafeLoader):  # type: ignore[misc]
    """Keeps scalars as written, so that an account keeps its leading zeros and a queue may be named `no`."""


for _tag in ("bool", "int", "float", "timestamp"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_tag}", _Loader.construct_scalar)


def translate(text: str) -> tuple[dict[str, Any], list[str]]:
    """Returns goaws's file as the content of a TOML file, and warnings of what is not taken over. Raises ValueError."""
    try:
        root = Section(yaml.load(text, _Loader))
    except (yaml.YAMLError, RecursionError) as error:
        raise ValueError(describe_mistake(error)) from error
    environment = _choose_environment(root)
    settings = {
        "port": environment.text("Port") or environment.text("SqsPort") or _PORT_DEFAULT,
        "region": environment.text("Region"),
    }
    if re.fullmatch(r"[0-9]{12}", str(environment.peek("AccountId"))):  # goaws takes any word
        settings["account"] = environment.text("AccountId")
    defaults = _take_attributes(environment.section("QueueAttributeDefaults"))
    queues = [_translate_queue(queue, defaults) for queue in environment.sections("Queues")]
    topics: dict[str, dict[str, Any]] = {}
    skipped = []
    for topic in environment.sections("Topics"):
        name = topic.text("Name")
        subscriptions = topics.setdefault(name, {}) if TOPIC_NAME.fullmatch(name) else None
        for section in topic.sections("Subscriptions"):
            entry = _translate_subscription(section)
            if entry.get("queue") and all(queue["name"] != entry["queue"] for queue in queues):
                queues.append({"name": entry["queue"], "attributes": defaults})
            if obstacle := _find_obstacle(name, entry):
                skipped.append(f"{section.path} ({obstacle})")
            elif subscriptions is not None:
                subscriber = entry.get("queue") or mask_password(entry["url"])
                if subscriptions.setdefault(subscriber, entry) != entry:
                    skipped.append(
                        f"{section.path} ({redact_url(subscriber)} is subscribed already, with other options)"
                    )
        if subscriptions is None:
            skipped.append(f"{topic.path} (no valid Name)")
    tables = [{"name": name, "subscription": list(by_queue.values())} for name, by_queue in topics.items()]
    table, warnings = to_table(LENIENCY | settings, queues)
    return table | {"topic": tables}, [*describe_ignored([*root.ignored(), *skipped]), *warnings]


def _choose_environment(root: Section) -> Section:
    names = root.names()
    if not names or not all(isinstance(root.peek(name), dict) for name in names):
        raise ValueError("expected environments such as Local; the settings of CQS itself are written in TOML")
    if len(names) > 1 and root.peek("Local") is None:
        raise ValueError(f"of the environments {', '.join(names)}, name the one to use Local")
    return root.section("Local" if len(names) > 1 else names[0])


def _take_attributes(section: Section) -> dict[str, str]:
    """Takes the queue attributes that a section sets. To goaws, 0 means the default."""
    return {name: value for name in _ATTRIBUTES if (value := section.text(name)) not in ("", "0")}


def _translate_queue(queue: Section, defaults: dict[str, str]) -> dict[str, Any]:
    entry: dict[str, Any] = {"name": queue.text("Name"), "attributes": defaults | _take_attributes(queue)}
    if written := queue.text("RedrivePolicy"):
        try:
            policy = Section(json.loads(written, parse_int=str))
            target, count = policy.text("deadLetterTargetArn"), policy.text("maxReceiveCount")
        except ValueError, RecursionError:
            target = count = ""
        if not (target and count):
            rule = f"{queue.path}.RedrivePolicy must be JSON with deadLetterTargetArn and maxReceiveCount"
            raise ValueError(f"{rule} (in its value: {mistake})" if (mistake := find_mistake(written)) else rule)
        entry |= to_dead_letter(target.rpartition(":")[2], count)  # goaws, too, reads only the name in the ARN
    return entry


def _translate_subscription(section: Section) -> dict[str, Any]:
    """Returns a subscription's table. It names a queue only if the protocol is SQS's, so that none is created
    otherwise. A webhook is marked optional, so that the server still starts if it may not call that host."""
    queue, protocol = section.text("QueueName"), section.text("Protocol").lower()
    subscriber: dict[str, Any] = {"queue": queue if protocol in ("", "sqs") else ""}
    if protocol in WEBHOOK_PROTOCOLS:
        subscriber = {"url": section.text("EndPoint"), "optional": True}
    return {
        **subscriber,
        "raw": _BOOLEANS.get(section.text("Raw").lower()),
        "filter": section.text("FilterPolicy"),
    }


def _find_obstacle(topic: str, entry: dict[str, Any]) -> str:
    """Returns why a subscription can't be made, or an empty string. No such reason prevents the start, since the file's
    queues do not need the subscription."""
    queue = entry.get("queue", "")
    if "url" in entry and not WEBHOOK_URL.fullmatch(entry["url"]):
        return "EndPoint must be an http or https URL"
    if "url" not in entry and not queue:
        return "only queues and webhooks can subscribe"
    if entry["raw"] is None:
        return "Raw must be true or false"
    if entry["filter"] and (mistake := find_mistake(entry["filter"])):
        return f"FilterPolicy is not valid JSON (in its value: {mistake})"
    try:
        parser.parse(entry["filter"] or "{}", False)
    except InvalidParameter as error:
        return str(error).partition(mistakes.PLACE)[0]
    return "a FIFO queue needs a FIFO topic" if queue.endswith(".fifo") and not topic.endswith(".fifo") else ""
