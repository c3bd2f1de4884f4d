"""Translates a template's queues, topics and subscriptions into the tables of our TOML file.

    Orders:                                        [[queue]]
      Type: AWS::SQS::Queue                  ─►    name = "Orders"
      Properties: { DelaySeconds: 5 }              attributes = { DelaySeconds = "5" }

Some values are known only to AWS. Such a value is an error where it has an effect. Elsewhere it is left out with a
warning, as in a tag that does not start with `cqs:`. Values are read through `Template.gather`, which goes on after an
unknown one, so that a single error names all of them. `cqs.config.cloudformation.policies` has the rules for policies.
"""

from collections import defaultdict
from dataclasses import replace
from functools import partial

from cqs.config.cloudformation import sam
from cqs.config.cloudformation.draft import NOUNS, Draft, Table
from cqs.config.cloudformation.policies import POLICY_TYPES, Policies
from cqs.config.cloudformation.template import QUEUE, TOPIC, Resource, Stack, Template, Unresolved, Value
from cqs.config.foreign import FIFO, describe_ignored, to_dead_letter
from cqs.config.topics import FILTER_SCOPES
from cqs.config.units import convert_attributes
from cqs.model.limits import REDRIVE_COUNT_DEFAULT
from cqs.model.options.table import ATTRIBUTES, FIFO_SWITCHES
from cqs.model.options.tag_names import PREFIX
from cqs.model.topic import WEBHOOK_PROTOCOLS
from cqs.util.nesting import TOO_DEEP

_NAME_PROPERTIES = {QUEUE: "QueueName", TOPIC: "TopicName"}
_ATTRIBUTES = {
    QUEUE: ATTRIBUTES.keys() - {"Policy", "RedrivePolicy"},
    TOPIC: (
        "ArchivePolicy", "ContentBasedDeduplication", "DisplayName", "FifoThroughputScope", "FifoTopic",
        "MaximumMessageSize", "SignatureVersion", "TracingConfig",
    ),
}  # fmt: skip
"""The properties that become attributes of the same name."""
_WITHOUT_EFFECT = ("DisplayName", "KmsDataKeyReusePeriodSeconds", "TracingConfig")
"""The attributes that CQS stores but does not act on."""
_DEFAULT_KEYS = {QUEUE: "alias/aws/sqs", TOPIC: "alias/aws/sns"}
_SUBSCRIPTION_VALUES = ("Endpoint", "RawMessageDelivery", "FilterPolicy", "FilterPolicyScope", "ReplayPolicy")
_SCOPES = {theirs: ours for ours, theirs in FILTER_SCOPES.items()}


def translate(text: str, stack: Stack, *, auth: str) -> tuple[Table, list[str]]:
    """Returns the template as the content of a TOML file, and warnings of what is not taken over. `auth` is the
    server's mode. Raises ValueError, which names all values that are needed and not known."""
    try:
        template = Template(text, stack)
        sam.expand(template)
        return _Translation(template, auth).run()
    except RecursionError as error:
        raise ValueError(TOO_DEEP) from error


class _Translation:
    """Fills a draft from the resources of one template."""

    def __init__(self, template: Template, auth: str) -> None:
        self._template, self._draft = template, Draft()
        self._policies = Policies(template, self._draft, auth)
        self._declared: dict[str, Table] = {}
        """The tables of the template's own queues and topics, by logical id."""

    def run(self) -> tuple[Table, list[str]]:
        passes = (
            ((QUEUE, TOPIC), self._declare),  # All names come first, since a resource may refer to a later one.
            ((QUEUE, TOPIC), self._copy_properties),
            ((sam.SUBSCRIPTION,), self._add_subscription),
            (POLICY_TYPES, self._policies.add),
        )
        resources = self._template.resources.values()
        self._template.gather(partial(read, one) for types, read in passes for one in resources if one.type in types)
        self._policies.finish()
        content = {NOUNS[kind]: list(by_name.values()) for kind, by_name in self._draft.tables.items()}
        return content, self._list_warnings()

    def _list_warnings(self) -> list[str]:
        template, draft = self._template, self._draft
        ignored = [*_list_other_resources(template), *draft.ignored, *_list_custom_macros(template)]
        warnings = [*describe_ignored(ignored), *draft.warnings]
        warnings += [f"{one.reason}, where it is not read" for one in template.repeated]
        if not self._declared:
            warnings.append("it declares no queue and no topic")
        return warnings

    def _declare(self, resource: Resource) -> None:
        """Adds an empty table for a queue or topic."""
        if not resource.exists():
            return
        kind, name = resource.type, resource.name()
        if name in self._draft.tables[kind]:
            raise resource.properties.refuse(f"another {NOUNS[kind]} is named {name}, too")
        self._declared[resource.id] = self._draft.add_table(kind, name, resource.properties[_NAME_PROPERTIES[kind]])

    def _copy_properties(self, resource: Resource) -> None:
        """Copies the properties of a queue or topic into its table. If its name is unknown, they go into a scratch
        table, so that the error also names their unknown values."""
        if resource.exists():
            table = self._declared.get(resource.id, {"name": "", "attributes": {}})
            members = resource.properties.members().items()
            self._template.gather(partial(self._copy_property, resource, table, name, value) for name, value in members)

    def _copy_property(self, resource: Resource, table: Table, name: str, value: Value) -> None:
        kind = resource.type
        if name == "KmsMasterKeyId":
            _copy_key_id(table, kind, value)
        elif name in _ATTRIBUTES[kind]:
            with self._draft.ignore_if_unresolved(value, unless=name not in _WITHOUT_EFFECT):
                _copy_attribute(table, name, value)
        elif name == "Tags":
            self._copy_tags(table, value)
        elif name == "RedrivePolicy" and kind == QUEUE:
            self._copy_redrive_policy(table, value)
        elif name == "Subscription" and kind == TOPIC:
            self._add_inline_subscriptions(resource, value)
        elif name != _NAME_PROPERTIES[kind]:
            self._draft.ignored.append(value.place)

    def _copy_tags(self, table: Table, tags: Value) -> None:
        """Copies a list of tags. Only CQS's own tags have an effect, so the others may be unknown."""
        table["tags"], listed = {}, []
        with self._draft.ignore_if_unresolved(tags, unless=tags.mentions(f"^{PREFIX}")):
            listed = tags.arguments()
        self._template.gather(partial(self._copy_tag, table, one) for one in listed)

    def _copy_tag(self, table: Table, tag: Value) -> None:
        key = None
        with self._draft.ignore_if_unresolved(tag, unless=tag.mentions(f"^{PREFIX}")):
            key = tag["Key"].text() if tag.is_present() else None
        if key is not None:
            with self._draft.ignore_if_unresolved(tag, unless=key.startswith(PREFIX)):
                table["tags"][key] = tag["Value"].text("")

    def _copy_redrive_policy(self, table: Table, value: Value) -> None:
        policy = value.parse_json()
        read_count = partial(policy["maxReceiveCount"].number, REDRIVE_COUNT_DEFAULT)
        _, count = self._template.gather((policy["deadLetterTargetArn"].resolve, read_count))
        if target := self._find_dead_letter_queue(policy, "maxReceiveCount"):
            table |= to_dead_letter(target, str(count))

    def _find_dead_letter_queue(self, policy: Value, *other_members: str) -> str:
        """Returns the name of a redrive policy's queue, or an empty string if there is no policy."""
        self._draft.ignore_all_but(policy, "deadLetterTargetArn", *other_members)
        return self._draft.find_table(QUEUE, policy["deadLetterTargetArn"])["name"] if policy.members() else ""

    def _add_inline_subscriptions(self, topic: Resource, subscriptions: Value) -> None:
        """Adds the subscriptions that a topic lists among its own properties."""
        topic_arn = replace(subscriptions, written={"Ref": topic.id})
        with self._draft.ignore_if_unresolved(subscriptions, unless=_may_be_supported(subscriptions)):
            self._template.gather(partial(self._subscribe, one, topic_arn) for one in subscriptions.elements())

    def _add_subscription(self, resource: Resource) -> None:
        """Adds a subscription that is a resource of its own."""
        with self._draft.ignore_if_unresolved(resource.properties, unless=_may_be_supported(resource.properties)):
            if resource.exists():
                self._subscribe(resource.properties, resource.properties["TopicArn"])

    def _subscribe(self, properties: Value, topic_arn: Value) -> None:
        """Adds a subscription to its topic's table, unless the table has an equal one."""
        protocol = properties["Protocol"].text().lower()
        if protocol != "sqs" and protocol not in WEBHOOK_PROTOCOLS:
            self._draft.ignored.append(f"{properties.place} (a subscription by {protocol})")
            return
        redrive_policy = properties["RedrivePolicy"].parse_json()
        needed = [topic_arn, redrive_policy["deadLetterTargetArn"], *(properties[one] for one in _SUBSCRIPTION_VALUES)]
        self._template.gather(one.resolve for one in needed)
        entry = self._read_subscription(properties, protocol, redrive_policy)
        subscriptions = self._draft.find_table(TOPIC, topic_arn).setdefault("subscription", [])
        properties.spend(len(subscriptions))
        if entry not in subscriptions:
            subscriptions.append(entry)

    def _read_subscription(self, properties: Value, protocol: str, redrive_policy: Value) -> Table:
        taken = ["Protocol", "TopicArn", "Region", "RedrivePolicy", *_SUBSCRIPTION_VALUES]
        entry: Table = {"raw": properties["RawMessageDelivery"].switch()}
        if protocol == "sqs":
            entry["queue"] = self._draft.find_table(QUEUE, properties["Endpoint"])["name"]
        else:
            entry |= {"url": properties["Endpoint"].text(), "optional": True}
            entry["delivery_policy"] = properties["DeliveryPolicy"].document() or "{}"
            taken.append("DeliveryPolicy")
        scope = properties["FilterPolicyScope"]
        if (filter_on := _SCOPES.get(scope.text(FILTER_SCOPES["attributes"]))) is None:
            raise scope.refuse(f"must be {' or '.join(_SCOPES)}")
        entry |= {"filter": properties["FilterPolicy"].document() or "{}", "filter_on": filter_on}
        if replay_policy := properties["ReplayPolicy"].document():
            entry["replay_policy"] = replay_policy
        entry["dead_letter"] = self._find_dead_letter_queue(redrive_policy)
        self._draft.ignore_all_but(properties, *taken)
        return entry


def _copy_attribute(table: Table, name: str, value: Value) -> None:
    """Copies a property that is an attribute. A switch for FIFO that is off is dropped, unless the name says FIFO."""
    if not value.is_present():
        return
    text = value.document()
    if name in FIFO_SWITCHES and text.lower() == "false" and not table["name"].endswith(FIFO):
        return
    table["attributes"][name] = text
    if (plain := convert_attributes({name: text})[name]) != text:
        raise value.refuse(f"AWS takes only a plain number; write {plain}")


def _copy_key_id(table: Table, kind: str, value: Value) -> None:
    """Copies `KmsMasterKeyId`. CQS encrypts with its master key whichever key is named, so AWS's default key can stand
    in for an unknown one."""
    try:
        if value.is_present():
            table["attributes"]["KmsMasterKeyId"] = value.document()
    except Unresolved:
        table["attributes"]["KmsMasterKeyId"] = _DEFAULT_KEYS[kind]


def _may_be_supported(subscriptions: Value) -> bool:
    """Returns False only if the subscriptions, as written, use nothing but protocols that CQS lacks, such as lambda."""
    unsupported = "(?i)^(application|email|email-json|firehose|lambda|sms)$"
    return not subscriptions.mentions(unsupported) or subscriptions.mentions("(?i)^(sqs|https?)$")


def _list_other_resources(template: Template) -> list[str]:
    """Lists the resources that are not translated, by type, such as `AWS::S3::Bucket (Logs, Uploads)`."""
    ids_by_type = defaultdict(list)
    for resource in template.resources.values():
        has_become_policy = resource.type == sam.CONNECTOR and any(
            f"{resource.id}QueuePolicy{suffix}" in template.resources for suffix in ("", "Destination0")
        )
        if resource.type not in (QUEUE, TOPIC, sam.SUBSCRIPTION, *POLICY_TYPES) and not has_become_policy:
            ids_by_type[resource.type].append(resource.id)
    return [f"{kind} ({', '.join(ids)})" for kind, ids in ids_by_type.items()]


def _list_custom_macros(template: Template) -> list[str]:
    """Lists the places of the template's transforms that are not AWS's own."""
    transform = template.root["Transform"]
    macros = transform.arguments() if isinstance(transform.written, list) else [transform]
    return [one.place for one in macros if one.written and not _is_aws_macro(one)]


def _is_aws_macro(macro: Value) -> bool:
    return isinstance(macro.written, str) and macro.written.startswith("AWS::")
