"""Adds to a template the queues, topics, subscriptions, policies and event source mappings that SAM's transform would,
under the same logical ids."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from cqs.config.cloudformation.template import QUEUE, SAM_FUNCTION, TOPIC, Resource, Template, Value

MAPPING, SUBSCRIPTION, QUEUE_POLICY = (
    "AWS::Lambda::EventSourceMapping",
    "AWS::SNS::Subscription",
    "AWS::SQS::QueuePolicy",
)
CONNECTOR = "AWS::Serverless::Connector"


def expand(template: Template) -> None:
    """Resolves no more than the shape of the functions. Raises ValueError."""
    for resource in list(template.resources.values()):
        if resource.type == SAM_FUNCTION:
            _expand_function(template, resource)
        elif resource.type == CONNECTOR:
            _connect(resource, resource.id, resource.properties["Source"]["Id"].text(""), resource.properties)
        if resource.type in (SAM_FUNCTION, "AWS::Serverless::StateMachine"):
            _add_dead_letter_queues(resource)
        for name, connector in resource.definition["Connectors"].members().items():
            _connect(resource, resource.id + name, resource.id, connector["Properties"])


def _expand_function(template: Template, function: Resource) -> None:
    merged = _merge(template.root["Globals"]["Function"].written, function.properties.written)
    properties = replace(function.properties, written=merged)
    template.resources[function.id] = replace(function, properties=properties)
    for name, event in properties["Events"].members().items():
        kind, source = event["Type"].text(""), event["Properties"]
        if kind == "SQS":
            mapping = _copy(source) | {"EventSourceArn": source["Queue"].written, "FunctionName": {"Ref": function.id}}
            _add(function, function.id + name, MAPPING, source, mapping)
        elif kind == "SNS":
            _subscribe(function, function.id + name, source)
    for outcome, target in properties["EventInvokeConfig"]["DestinationConfig"].members().items():
        if (kind := target["Type"].text("")) in ("SQS", "SNS") and target["Destination"].written is None:
            made = QUEUE if kind == "SQS" else TOPIC
            _add(function, f"{function.id}EventInvokeConfig{outcome}{made.rpartition(':')[2]}", made, target, {})


def _add_dead_letter_queues(owner: Resource) -> None:
    for name, event in owner.properties["Events"].members().items():
        if (config := event["Properties"]["DeadLetterConfig"])["Type"].written == "SQS":
            _add(owner, config["QueueLogicalId"].text(f"{owner.id}{name}Queue"), QUEUE, config, {})


def _merge(shared: Any, own: Any) -> Any:
    """A function's properties over the global ones."""
    if not all(isinstance(one, dict) and not any(map(_is_function, one)) for one in (shared, own)):
        return shared if own is None else own
    return {key: _merge(shared.get(key), own.get(key)) for key in shared | own}


def _is_function(key: str) -> bool:
    return key == "Ref" or key.startswith("Fn::")


def _subscribe(function: Resource, prefix: str, source: Value) -> None:
    option, topic = source["SqsSubscription"], source["Topic"].written
    subscription = _copy(source, "FilterPolicy", "FilterPolicyScope", "RedrivePolicy") | {"TopicArn": topic}
    if not (isinstance(option.written, dict) or option.switch()):
        _add(function, prefix, SUBSCRIPTION, source, subscription | {"Protocol": "lambda"})
        return
    if isinstance(option.written, dict):
        arn, url = option["QueueArn"].written, option["QueueUrl"].written
        policy_id, mapping = option["QueuePolicyLogicalId"].text(""), _copy(option, "BatchSize", "Enabled")
    else:
        declared = source.template.resources.get(str(topic.get("Ref"))) if isinstance(topic, dict) else None
        is_fifo = declared.properties["FifoTopic"].written if declared else None
        _add(function, f"{prefix}Queue", QUEUE, source, {"FifoQueue": is_fifo})
        arn, url, policy_id, mapping = {"Fn::GetAtt": f"{prefix}Queue.Arn"}, {"Ref": f"{prefix}Queue"}, "", {}
    _add(function, policy_id or f"{prefix}QueuePolicy", QUEUE_POLICY, source, _allow(topic, arn, url, "*"))
    _add(function, prefix, SUBSCRIPTION, source, subscription | {"Protocol": "sqs", "Endpoint": arn})
    mapping |= {"EventSourceArn": arn, "FunctionName": {"Ref": function.id}}
    _add(function, f"{prefix}EventSourceMapping", MAPPING, source, mapping)


def _connect(owner: Resource, prefix: str, source: str, connector: Value) -> None:
    """Of all connectors, only one from a topic to a queue sets a policy that matters here."""
    resources = connector.template.resources
    for number, target in enumerate(connector["Destination"].one_or_more()):
        queue = target["Id"].text("")
        if [resources[one].type for one in (source, queue) if one in resources] == [TOPIC, QUEUE]:
            arn, sns = {"Fn::GetAtt": f"{queue}.Arn"}, {"Service": "sns.amazonaws.com"}
            policy = _allow({"Ref": source}, arn, {"Ref": queue}, sns)
            _add(owner, f"{prefix}QueuePolicy{number or ''}", QUEUE_POLICY, connector, policy)


def _allow(topic: object, queue_arn: object, queue_url: object, principal: object) -> dict[str, Any]:
    statement = {"Effect": "Allow", "Principal": principal, "Action": "sqs:SendMessage", "Resource": queue_arn}
    statement["Condition"] = {"ArnEquals": {"aws:SourceArn": topic}}
    return {"Queues": [queue_url], "PolicyDocument": {"Version": "2012-10-17", "Statement": [statement]}}


def _copy(source: Value, *names: str) -> dict[str, Any]:
    """These members as written, or all."""
    return {name: one.written for name, one in source.members().items() if name in names or not names}


def _add(owner: Resource, logical_id: str, kind: str, source: Value, properties: dict[str, Any]) -> None:
    if logical_id in source.template.resources:
        raise source.refuse(f"implies the resource {logical_id}, which exists already")
    made = Resource(logical_id, kind, replace(source, written=properties), owner.definition)
    source.template.resources[logical_id] = made
