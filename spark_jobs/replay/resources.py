"""Creates a replay's queues and topics on the target, the server under test, with the recorded settings. Their names
begin with the name of the run."""

import json
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from cqs.client import CallFailed
from cqs.model.flow import BACKOFF_MS_MAX, BACKOFF_MS_MIN, RATE_MAX, RATE_MIN
from cqs.model.limits import DELAY_S_MAX, MESSAGE_SIZE_MAX, RETENTION_S_MAX, RETENTION_S_MIN
from cqs.model.options.table import ARCHIVE, BACKOFF, RATE
from cqs.model.options.tag_names import find_unused_tags
from cqs.util.plural import counted
from spark_jobs.replay.client import Client
from spark_jobs.replay.plan import SEND_ACTIONS, STEP_ACTIONS, Plan, QueuePlan, list_names, scale_lease_s, scale_s

ROUTE_ATTRIBUTE = "cqs.to"
"""The message attribute that lists the numbers of the queues whose filters a publish is to match."""
NO_TOPICS = "The target creates no topics for this run, so each copy of a publish is sent to its queue."
_RATE = "cqs:tenant-rate"
_KEPT = ("DeduplicationScope", "FifoThroughputLimit", "ReceiveMessageWaitTimeSeconds")
_RETENTION, _SIZE = "MessageRetentionPeriod", "MaximumMessageSize"
ENVELOPE_BYTES = 4_096
"""Room for SNS's envelope with a replay's attributes."""


def create_resources(client: Client, plan: Plan, run: str, speed: float) -> None:
    """Creates the plan's queues and topics, enters their names into it, and notes what the target refuses. Raises
    CallFailed."""
    refused: dict[str, set[str]] = defaultdict(set)
    for number, queue in enumerate(plan.queues.values()):
        queue.number, queue.name = number, queue.name or f"{run}-{number}{'.fifo' * queue.is_fifo}"
        queue.url = client.create_queue(queue.name, scale_lease_s(queue.lease_ms, speed))
    for name, queue in plan.queues.items():
        if queue.dead_letter_queue:
            plan.queues[queue.dead_letter_queue].sources |= {queue.number}
        if ARCHIVE.name in queue.definition.tags:
            _create_archive(client, queue, run)
        for what in _configure(client, plan, queue, speed):
            refused[what].add(name)
    for what, names in refused.items():
        plan.notes.append(f"The target did not take {what}, for {counted(len(names), 'queue')}.")
    if refused:
        plan.add_cause("the target did not take all settings", *STEP_ACTIONS)
    _create_topics(client, plan, run)
    labels = list_names(plan)
    for queue in plan.queues.values():
        queue.label = labels[queue.name]


def _create_archive(client: Client, queue: QueuePlan, run: str) -> None:
    """Gives the queue an archive of this run, in place of the recorded one, which may be in use on the target."""
    name = f"{run}-a{queue.number}{'.fifo' * queue.is_fifo}"
    client.create_queue(name, 30)
    queue.definition = replace(queue.definition, tags=queue.definition.tags | {ARCHIVE.name: name})


def _configure(client: Client, plan: Plan, queue: QueuePlan, speed: float) -> list[str]:
    """Applies the recorded settings to the queue, and returns those that the target refused."""
    recorded, url = queue.definition, queue.url
    attributes = {name: recorded.attributes[name] for name in _KEPT if name in recorded.attributes}
    attributes |= _scale_limits(plan, queue, speed)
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
    taken = {name: value for name, value in attributes.items() if name not in refused}
    queue.delay_s, queue.retention_ms = int(taken.get("DelaySeconds", 0)), 1_000 * int(taken.get(_RETENTION, 0))
    queue.bytes_max = int(attributes.get(_SIZE, MESSAGE_SIZE_MAX))
    is_pool = recorded.tags.get("cqs:pool") == "true"
    tags = scale_flow(plan, queue, speed) | {
        name: str(_scale_rate(int(rate), speed))
        for name, rate in recorded.tags.items()
        if name == _RATE and rate.isdecimal()
    }
    unused = find_unused_tags(queue.name, tags)  # The recorded server may have had them, but a target refuses them.
    tags = {name: value for name, value in tags.items() if name not in unused}
    if tags and not try_call(client, "TagQueue", QueueUrl=url, Tags=tags):
        refused.append("CQS's tags")
    elif tags and not is_pool and not try_call(client, "PeekMessages", QueueUrl=url):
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


def _scale_limits(plan: Plan, queue: QueuePlan, speed: float) -> dict[str, str]:
    """Returns the attributes for the delay, the retention and the largest size."""
    recorded, limits = queue.definition.attributes, {}
    if delay_s := scale_s(1_000 * int(recorded.get("DelaySeconds", 0)), speed):
        limits["DelaySeconds"] = min(DELAY_S_MAX, delay_s)
    if _RETENTION in recorded:
        retention_s = math.ceil(int(recorded[_RETENTION]) / (speed or 1))
        limits[_RETENTION] = min(RETENTION_S_MAX, max(RETENTION_S_MIN, retention_s))
    if _SIZE in recorded:
        is_subscribed = any(queue.definition.queue in topic.queues for topic in plan.topics.values())
        needed = queue.largest_bytes + 2 * ENVELOPE_BYTES if is_subscribed else 0
        limits[_SIZE] = min(MESSAGE_SIZE_MAX, max(int(recorded[_SIZE]), needed))
    return {name: str(value) for name, value in limits.items()}


def _scale_rate(rate: int, speed: float) -> int:
    """Scales a rate limit to that speed. A result of 0 means no limit."""
    return min(1_000_000, math.ceil(rate * speed))


def may_change_visibility(client: Client, url: str) -> bool:
    """Returns whether the server allows ChangeMessageVisibility to the client's key."""
    try:
        client.call("ChangeMessageVisibility", {"QueueUrl": url, "ReceiptHandle": "none", "VisibilityTimeout": 0})
    except CallFailed as error:
        return "AccessDenied" not in error.code and error.status != 403
    return True


def has_pool(client: Client, url: str) -> bool:
    """Returns whether the server treats the queue as a pool."""
    return try_call(client, "ListTenants", QueueUrl=url, LimitsOnly=True)


def _create_topics(client: Client, plan: Plan, run: str) -> None:
    allowed: dict[str, list[str]] = defaultdict(list)
    for number, (name, topic) in enumerate(plan.topics.items()):
        topic.arn = create_topic(client, topic.name or f"{run}-t{number}{'.fifo' * name.endswith('.fifo')}")
        for key in topic.queues if topic.arn else ():
            queue, attributes = plan.queues[key], {"RawMessageDelivery": json.dumps(key not in topic.wrapped)}
            if key in topic.filtered:
                attributes["FilterPolicy"] = json.dumps({ROUTE_ATTRIBUTE: [queue.number]})
            allowed[key].append(topic.arn)
            subscribe(client, allowed[key], queue.url, attributes)
    if not all(topic.arn for topic in plan.topics.values()):
        plan.notes.append(NO_TOPICS)
        plan.add_cause("the target creates no topics", *SEND_ACTIONS)


def create_topic(client: Client, name: str) -> str:
    """Creates the topic and returns its ARN, or "" if the server has no topics or the key may not create one."""
    attributes = {"FifoTopic": "true"} if name.endswith(".fifo") else {}
    try:
        return str(client.call("CreateTopic", {"Name": name, "Attributes": attributes}, "TopicArn")["TopicArn"])
    except CallFailed:
        return ""


def subscribe(client: Client, topics: Sequence[str], url: str, attributes: Mapping[str, str]) -> None:
    """Lets all these topics send to the queue, and subscribes it to the last."""
    arn = read_arn(client, url)
    allow = {"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": "sqs:SendMessage"}
    allow |= {"Resource": arn}
    policy = {"Version": "2012-10-17", "Statement": [{**allow, "Condition": {"ArnEquals": {"aws:SourceArn": topics}}}]}
    try_call(client, "SetQueueAttributes", QueueUrl=url, Attributes={"Policy": json.dumps(policy)})
    client.call("Subscribe", {"TopicArn": topics[-1], "Protocol": "sqs", "Endpoint": arn, "Attributes": attributes})


def read_arn(client: Client, url: str) -> str:
    """Returns the queue's ARN, or "" if the server does not tell it."""
    try:
        found = client.call("GetQueueAttributes", {"QueueUrl": url, "AttributeNames": ["QueueArn"]})
    except CallFailed:
        return ""
    return str(found.get("Attributes", {}).get("QueueArn", ""))


def try_call(client: Client, action: str, **request: object) -> bool:
    """Calls the action, and returns whether it succeeded. Some servers answer an action that they lack with no error of
    SQS."""
    try:
        client.call(action, request)
    except CallFailed:
        return False
    return True


def scale_flow(plan: Plan, queue: QueuePlan, speed: float) -> dict[str, str]:
    """Returns the queue's tags at that speed, and lets the plan wait for the messages that they hold back. Speed 0
    waits for nothing, so it has no rate and no back-off."""
    tags = dict(queue.definition.tags)
    if not speed:
        return {name: value for name, value in tags.items() if name not in (RATE.name, BACKOFF.name)}
    if rate := RATE.find(tags):
        rate = min(RATE_MAX, max(RATE_MIN, rate * speed))
        tags[RATE.name], plan.idle_s = f"{rate:f}".rstrip("0").rstrip("."), max(plan.idle_s, 2 / rate)
    if backoff := BACKOFF.find(tags):
        ends_ms = (min(BACKOFF_MS_MAX, max(BACKOFF_MS_MIN, one / speed)) for one in (backoff.min_ms, backoff.max_ms))
        tags[BACKOFF.name] = "-".join(f"{round(one / 1_000)}s" for one in ends_ms)
        queue.backoff = BACKOFF.find(tags)
    return tags
