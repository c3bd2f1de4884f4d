"""Creates the queues and topics that stand for the recorded ones. Their names begin with the run's."""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from cqs.limits import DELAY_S_MAX
from cqs.util.plural import counted
from spark_jobs.replay.lossy_client import CallRejected, LossyClient, OutcomeUnknown
from spark_jobs.replay.plan import Plan, QueuePlan, scale_lease_s, scale_s

ROUTE_ATTRIBUTE = "cqs.to"
"""The numbers of the queues whose filters a publish matches."""
NO_TOPICS = "The target creates no topics for this run, so each copy of a publish is sent to its queue."
_RATE = "cqs:tenant-rate"
_KEPT = ("DeduplicationScope", "FifoThroughputLimit", "ReceiveMessageWaitTimeSeconds")
"""Not the retention or the largest size, by which a correct server would drop or refuse the replay's messages."""


def create_resources(client: LossyClient, plan: Plan, run: str, speed: float) -> None:
    """Completes the plan, and notes what the target refuses. Raises CallRejected, OutcomeUnknown."""
    refused: dict[str, set[str]] = defaultdict(set)
    for number, queue in enumerate(plan.queues.values()):
        queue.number, queue.name = number, f"{run}-{number}{'.fifo' * queue.is_fifo}"
        queue.url = client.create_queue(queue.name, scale_lease_s(queue.lease_ms, speed))
    for name, queue in plan.queues.items():
        for what in _configure(client, plan, queue, speed):
            refused[what].add(name)
    for what, names in refused.items():
        plan.notes.append(f"The target did not take {what}, for {counted(len(names), 'queue')}.")
    _create_topics(client, plan, run)


def get_delay_s(queue: QueuePlan, speed: float) -> int:
    """The delay of the queue itself."""
    return min(DELAY_S_MAX, scale_s(1_000 * int(queue.definition.attributes.get("DelaySeconds", 0)), speed))


def _configure(client: LossyClient, plan: Plan, queue: QueuePlan, speed: float) -> list[str]:
    """Returns what was refused."""
    recorded, url = queue.definition, queue.url
    attributes = {name: recorded.attributes[name] for name in _KEPT if name in recorded.attributes}
    if delay_s := get_delay_s(queue, speed):
        attributes["DelaySeconds"] = str(delay_s)
    if queue.dead_letter_queue:
        arn = read_arn(client, plan.queues[queue.dead_letter_queue].url)
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": queue.receives_max})
    refused = [
        name
        for name, value in attributes.items()
        if not try_call(client, "SetQueueAttributes", QueueUrl=url, Attributes={name: value})
    ]
    if "RedrivePolicy" in refused:
        queue.receives_max = 0
    is_pool = recorded.tags.get("cqs:pool") == "true"
    tags = recorded.tags | {
        name: str(_scale_rate(int(rate), speed))
        for name, rate in recorded.tags.items()
        if name == _RATE and rate.isdecimal()
    }
    if recorded.tags and not try_call(client, "TagQueue", QueueUrl=url, Tags=tags):
        refused.append("CQS's tags")
    elif recorded.tags and not is_pool and not try_call(client, "PeekMessages", QueueUrl=url):
        refused.append("CQS's tags as settings")
    else:
        queue.is_single_delivery = tags.get("cqs:delivery") == "single"
    queue.is_pool = is_pool and has_pool(client, url)
    if is_pool and not queue.is_pool:
        refused.append("the settings of a pool")
    for tenant, own in recorded.tenants.items() if queue.is_pool else ():
        limits = {
            "Weight": own.weight,
            "Concurrency": own.concurrency,
            "Rate": own.rate and _scale_rate(own.rate, speed),
        }
        if any(value is not None for value in limits.values()):
            is_set = try_call(client, "SetTenant", QueueUrl=url, Tenant=tenant, **limits)
            refused += [] if is_set else ["the limits of tenants"]
    return refused


def _scale_rate(rate: int, speed: float) -> int:
    """0 = no limit."""
    return min(1_000_000, math.ceil(rate * speed))


def may_change_visibility(client: LossyClient, url: str) -> bool:
    """False if the server denies it to the client's key."""
    try:
        client.call("ChangeMessageVisibility", {"QueueUrl": url, "ReceiptHandle": "none", "VisibilityTimeout": 0})
    except (CallRejected, OutcomeUnknown) as error:
        return "AccessDenied" not in str(error)
    return True


def has_pool(client: LossyClient, url: str) -> bool:
    """Whether the server treats the queue as a pool."""
    return try_call(client, "ListTenants", QueueUrl=url, LimitsOnly=True)


def _create_topics(client: LossyClient, plan: Plan, run: str) -> None:
    allowed: dict[str, list[str]] = defaultdict(list)
    for number, (name, topic) in enumerate(plan.topics.items()):
        topic.arn = create_topic(client, f"{run}-t{number}{'.fifo' * name.endswith('.fifo')}")
        for key in topic.queues if topic.arn else ():
            queue, attributes = plan.queues[key], {"RawMessageDelivery": json.dumps(key not in topic.wrapped)}
            if key in topic.filtered:
                attributes["FilterPolicy"] = json.dumps({ROUTE_ATTRIBUTE: [queue.number]})
            allowed[key].append(topic.arn)
            subscribe(client, allowed[key], queue.url, attributes)
    if not all(topic.arn for topic in plan.topics.values()):
        plan.notes.append(NO_TOPICS)


def create_topic(client: LossyClient, name: str) -> str:
    """Its ARN; "" if the server has no topics, or the key may not create one."""
    attributes = {"FifoTopic": "true"} if name.endswith(".fifo") else {}
    try:
        return str(client.call("CreateTopic", {"Name": name, "Attributes": attributes}, "TopicArn")["TopicArn"])
    except (CallRejected, OutcomeUnknown):
        return ""


def subscribe(client: LossyClient, topics: Sequence[str], url: str, attributes: Mapping[str, str]) -> None:
    """Lets all these topics send to the queue, and subscribes it to the last."""
    arn = read_arn(client, url)
    allow = {"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": "sqs:SendMessage"}
    allow |= {"Resource": arn}
    policy = {"Version": "2012-10-17", "Statement": [{**allow, "Condition": {"ArnEquals": {"aws:SourceArn": topics}}}]}
    try_call(client, "SetQueueAttributes", QueueUrl=url, Attributes={"Policy": json.dumps(policy)})
    client.call("Subscribe", {"TopicArn": topics[-1], "Protocol": "sqs", "Endpoint": arn, "Attributes": attributes})


def read_arn(client: LossyClient, url: str) -> str:
    """ "" if the server does not tell."""
    try:
        found = client.call("GetQueueAttributes", {"QueueUrl": url, "AttributeNames": ["QueueArn"]})
    except CallRejected:
        return ""
    return str(found.get("Attributes", {}).get("QueueArn", ""))


def try_call(client: LossyClient, action: str, **request: object) -> bool:
    """Whether the server has done it. Some answer an action that they lack with no error of SQS."""
    try:
        client.call(action, request)
    except (CallRejected, OutcomeUnknown):
        return False
    return True
