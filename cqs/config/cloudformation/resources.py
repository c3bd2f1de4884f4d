"""Translates a template's queues, topics, subscriptions and policies into the tables of our TOML file."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from dataclasses import replace
from typing import Any

from cqs.config.cloudformation import sam, syntax
from cqs.config.cloudformation.template import QUEUE, TOPIC, OtherService, Resource, Stack, Template, Unresolved, Value
from cqs.config.foreign import describe_ignored, to_dead_letter
from cqs.config.topics import FILTER_SCOPES
from cqs.limits import QUEUE_NAME, REDRIVE_COUNT_DEFAULT, TOPIC_NAME
from cqs.topic import WEBHOOK_PROTOCOLS

Table = dict[str, Any]
_ATTRIBUTES = {
    QUEUE: (
        "ContentBasedDeduplication", "DeduplicationScope", "DelaySeconds", "FifoQueue", "FifoThroughputLimit",
        "KmsDataKeyReusePeriodSeconds", "MaximumMessageSize", "MessageRetentionPeriod",
        "ReceiveMessageWaitTimeSeconds", "RedriveAllowPolicy", "SqsManagedSseEnabled", "VisibilityTimeout",
    ),
    TOPIC: (
        "ContentBasedDeduplication", "DisplayName", "FifoThroughputScope", "FifoTopic",
        "MaximumMessageSize", "SignatureVersion", "TracingConfig",
    ),
}  # fmt: skip
_POLICIES = {
    sam.QUEUE_POLICY: (QUEUE, "Queues"),
    "AWS::SQS::QueueInlinePolicy": (QUEUE, "Queue"),
    "AWS::SNS::TopicPolicy": (TOPIC, "Topics"),
    "AWS::SNS::TopicInlinePolicy": (TOPIC, "TopicArn"),
}
_ARN = re.compile(r"arn:aws[\w-]*:(sqs|sns):([\w*-]+):([\d*]+):")
_WORDS = {QUEUE: "queue", TOPIC: "topic"}
_SCOPES = {theirs: ours for ours, theirs in FILTER_SCOPES.items()}


def translate(text: str, stack: Stack) -> tuple[Table, list[str]]:
    """Our table, and warnings of what is not taken over. Raises ValueError."""
    try:
        template = Template(syntax.parse(text), stack)
        sam.expand(template)
        return _Translation(template).run()
    except RecursionError as error:
        raise ValueError("it is nested too deeply") from error


class _Translation:
    """The tables by type and name, as far as they are known, and what could not be taken over."""

    def __init__(self, template: Template) -> None:
        self._template = template
        self._tables: dict[str, dict[str, Table]] = {QUEUE: {}, TOPIC: {}}
        self._ignored: list[str] = []
        self._warnings: list[str] = []

    def run(self) -> tuple[Table, list[str]]:
        template = self._template
        declared = [(one, self._declare(one)) for one in template.find(QUEUE, TOPIC)]
        for resource, table in declared:
            self._describe(resource, table)
        for resource in template.find(sam.SUBSCRIPTION):
            self._subscribe(resource.properties, resource.properties["TopicArn"])
        for resource in template.find(*_POLICIES):
            self._attach_policy(resource)
        others = defaultdict(list)
        for resource in template.resources.values():
            is_connected = resource.type == sam.CONNECTOR and resource.properties["Source"]["Id"].is_present()
            if resource.type not in (QUEUE, TOPIC, sam.SUBSCRIPTION, *_POLICIES) and not is_connected:
                others[resource.type].append(resource.id)
        ignored = [*(f"{kind} ({', '.join(names)})" for kind, names in others.items()), *self._ignored]
        macros = template.root["Transform"].one_or_more()
        ignored += [one.place for one in macros if one.written and not str(one.written).startswith("AWS::")]
        if not declared:
            self._warnings.append("it declares no queue and no topic")
        tables = {_WORDS[kind]: list(by_name.values()) for kind, by_name in self._tables.items()}
        return tables, [*describe_ignored(ignored), *self._warnings]

    def _declare(self, resource: Resource) -> Table:
        name, word = resource.name(), _WORDS[resource.type]
        if name in self._tables[resource.type]:
            raise resource.properties.refuse(f"another {word} is named {name}, too")
        return self._add(resource.type, name, resource.properties[f"{word.title()}Name"])

    def _add(self, kind: str, name: str, origin: Value) -> Table:
        if not (QUEUE_NAME if kind == QUEUE else TOPIC_NAME).fullmatch(name):
            raise origin.refuse(f"{name!r} is not a valid name for a {_WORDS[kind]}")
        return self._tables[kind].setdefault(name, {"name": name, "attributes": {}})

    def _find(self, kind: str, reference: Value) -> Table:
        """By ARN or URL. One that belongs to another stack is created too."""
        name = reference.text().rpartition("/")[2].rpartition(":")[2]
        if name not in self._tables[kind]:
            self._warnings.append(f"{reference.place}: the {_WORDS[kind]} {name} is not declared, and is created")
        return self._add(kind, name, reference)

    def _describe(self, resource: Resource, table: Table) -> None:
        for name, value in resource.properties.members().items():
            if name in _ATTRIBUTES[resource.type]:
                table["attributes"] |= {name: value.document()} if value.is_present() else {}
            elif name == "KmsMasterKeyId":
                try:
                    table["attributes"] |= {name: value.text()} if value.is_present() else {}
                except Unresolved:  # nothing is encrypted with it
                    self._ignored.append(value.place)
            elif name == "Tags":
                table["tags"] = {one["Key"].text(): one["Value"].text("") for one in value.elements()}
            elif (resource.type, name) == (QUEUE, "RedrivePolicy"):
                if target := self._find_dead_letter_queue(value, "maxReceiveCount"):
                    count = _open(value)["maxReceiveCount"].number(REDRIVE_COUNT_DEFAULT)
                    table |= to_dead_letter(target, str(count))
            elif (resource.type, name) == (TOPIC, "Subscription"):
                for subscription in value.elements():
                    self._subscribe(subscription, replace(value, written={"Ref": resource.id}))
            elif name != f"{_WORDS[resource.type].title()}Name":
                self._ignored.append(value.place)

    def _find_dead_letter_queue(self, value: Value, *other_members: str) -> str:
        """Empty if there is no redrive policy."""
        policy = _open(value)
        self._ignore_all_but(policy, "deadLetterTargetArn", *other_members)
        return self._find(QUEUE, policy["deadLetterTargetArn"])["name"] if policy.members() else ""

    def _subscribe(self, properties: Value, topic: Value) -> None:
        protocol, endpoint = properties["Protocol"].text().lower(), properties["Endpoint"]
        if protocol != "sqs" and protocol not in WEBHOOK_PROTOCOLS:
            self._ignored.append(f"{properties.place} (a subscription by {protocol})")
            return
        taken = ["Protocol", "Endpoint", "TopicArn", "Region", "RawMessageDelivery", "RedrivePolicy", "FilterPolicy"]
        entry: Table = {"raw": properties["RawMessageDelivery"].switch()}
        if protocol == "sqs":
            entry["queue"] = self._find(QUEUE, endpoint)["name"]
        else:
            entry |= {"url": endpoint.text(), "optional": True}
            entry["delivery_policy"] = properties["DeliveryPolicy"].document() or "{}"
            taken.append("DeliveryPolicy")
        scope = properties["FilterPolicyScope"]
        if (filter_on := _SCOPES.get(scope.text(FILTER_SCOPES["attributes"]))) is None:
            raise scope.refuse(f"must be {' or '.join(_SCOPES)}")
        entry |= {"filter": properties["FilterPolicy"].document() or "{}", "filter_on": filter_on}
        entry["dead_letter"] = self._find_dead_letter_queue(properties["RedrivePolicy"])
        self._ignore_all_but(properties, *taken, "FilterPolicyScope")
        subscriptions = self._find(TOPIC, topic).setdefault("subscription", [])
        if entry not in subscriptions:
            subscriptions.append(entry)

    def _attach_policy(self, resource: Resource) -> None:
        kind, name = _POLICIES[resource.type]
        self._ignore_all_but(resource.properties, name, "PolicyDocument")
        document, targets = _open(resource.properties["PolicyDocument"]), resource.properties[name]
        policy = {key: one.resolve() for key, one in document.members().items() if key != "Statement"}
        statements = self._read_statements(document["Statement"])
        for target in targets.one_or_more():
            table = self._find(kind, target)
            earlier = json.loads(table["attributes"].setdefault("Policy", "") or "{}").get("Statement", [])
            if not statements:  # The empty policy replaces a stored one, which may allow more.
                continue
            if earlier:
                fact = f"the {_WORDS[kind]} {table['name']} has several policies"
                self._warnings.append(f"{target.place}: {fact}; they are merged, but AWS keeps only one")
            merged = [{key: part for key, part in one.items() if key != "Sid"} for one in earlier] + statements
            text = json.dumps(policy | {"Statement": merged}, ensure_ascii=False, separators=(",", ":"))
            table["attributes"]["Policy"] = _ARN.sub(self._localize, text)

    def _localize(self, arn: re.Match[str]) -> str:
        """Queues and topics are those of this server, so a statement must name them that way. Wildcards stay."""
        stack, (service, region, account) = self._template.stack, arn.groups()
        region, account = (region if "*" in region else stack.region), (account if "*" in account else stack.account)
        return f"arn:aws:{service}:{region}:{account}:"

    def _read_statements(self, written: Value) -> list[Table]:
        """Without those that allow something to a resource which does not exist here. A Deny is never left out."""
        statements = []
        for statement in written.one_or_more():
            is_allow = statement["Effect"].text() == "Allow"
            try:
                statements.append(statement.resolve())
            except OtherService:
                if not is_allow:
                    raise
                self._ignored.append(f"{statement.place} (it refers to an ignored resource)")
        return statements

    def _ignore_all_but(self, properties: Value, *taken: str) -> None:
        self._ignored += [one.place for name, one in properties.members().items() if name not in taken]


def _open(document: Value) -> Value:
    """A JSON document may also be written as text."""
    if not isinstance(document.choose().written, str):
        return document
    text = document.text()
    try:
        return replace(document, written=json.loads(text or "{}"))
    except ValueError as error:
        raise document.refuse(f"is not valid JSON: {error}") from error
