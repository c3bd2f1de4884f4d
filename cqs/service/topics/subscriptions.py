"""Subscribes queues, webhooks and e-mail addresses to topics. Functions raise InvalidParameter, NotFound,
StoreUnavailable and OutcomeUnknown. `cqs.auth.topics` decides beforehand whether the caller may name a queue."""

import re
from collections import Counter
from collections.abc import Mapping
from secrets import token_hex
from uuid import UUID

from msgspec.structs import replace

from cqs.auth.key_ring import KeyRing
from cqs.errors import SUBSCRIPTION_EXISTS, InvalidParameter, NotFound, SubscriptionLimitExceeded
from cqs.model.history import REPLAY_POLICY, Stage
from cqs.model.identity import Caller
from cqs.model.queue import name_of_arn
from cqs.model.topic import EMAIL_PROTOCOLS, SQS, WEBHOOK_PROTOCOLS, Subscription, Topic
from cqs.service.engine import Engine
from cqs.service.history.rules import check_start
from cqs.service.topics import rules, topics
from cqs.service.webhooks import backlog, passwords, urls

_NOT_SERVED = ("sms", "application", "lambda", "firehose")
_FUNCTION_ARN = re.compile(r"arn:[a-z-]+:lambda:[^:]*:[0-9]{12}:function:.+")
_PHONE_NUMBER = re.compile(r"\+?[0-9]+([./-][0-9]+)*")
_EMAIL = re.compile(r"[^@:\s\x00-\x1f\x7f-\x9f]{1,64}@[\w.-]{1,253}")


async def resolve_endpoint(engine: Engine, endpoint: str) -> str:
    """Returns the endpoint as policies see it: a queue has its own ARN, whichever region was written."""
    endpoint = endpoint[: urls.URL_MAX]
    name = name_of_arn(endpoint)
    queue = await engine.coherence.registry_sync.read_current(name) if name else None
    return queue.arn if queue else endpoint


def draft(
    engine: Engine, topic: Topic, caller: Caller, endpoint: str, attributes: Mapping[str, str], protocol: str = SQS
) -> Subscription:
    """Returns a checked subscription, not stored yet; pending unless it is a queue's. Also raises AccessDenied for a
    host that the server may not call."""
    subscription_id = str(UUID(int=engine.rng.getrandbits(128), version=4))
    blank = Subscription(id=subscription_id, owner=caller.account, principal=caller.arn, endpoint=endpoint)
    if protocol.lower() not in (SQS, *WEBHOOK_PROTOCOLS, *EMAIL_PROTOCOLS, *_NOT_SERVED):
        raise InvalidParameter(f"Amazon SNS does not support this protocol string: {protocol[:100]}")
    if not endpoint:
        raise InvalidParameter("Endpoint")
    if (protocol := protocol.lower()) in _NOT_SERVED:
        raise _explain_unserved(protocol, endpoint, attributes)
    if protocol == SQS:
        rules.check_endpoint(topic, endpoint)
    else:
        blank = _draft_pending(engine, topic, replace(blank, protocol=protocol))
    with rules.blame_attributes():
        new = rules.change_subscription(topic, blank, attributes)
        check_start(new, engine.clock.now_ms())
    return new


def _explain_unserved(protocol: str, endpoint: str, attributes: Mapping[str, str]) -> InvalidParameter:
    """Returns the refusal of a protocol that only SNS delivers to: SNS's own, if it has one for this input."""
    served = f"This server delivers to sqs, http and https only, not {protocol}"
    if protocol == "sms" and not _PHONE_NUMBER.fullmatch(endpoint):
        error = InvalidParameter(f"Invalid SMS endpoint: {endpoint[:100]}", served)
        error.args = (error.reason,)  # This text of SNS lacks the usual prefix.
        return error
    if protocol == "lambda" and not _FUNCTION_ARN.fullmatch(endpoint):
        return InvalidParameter("Lambda endpoint ARN", served)
    if protocol != "firehose" and "RawMessageDelivery" in attributes:
        return InvalidParameter(f"Attributes Reason: {rules.NOT_RAW.format(protocol)}", served)
    return InvalidParameter(f"Protocol Reason: {served}")


def _draft_pending(engine: Engine, topic: Topic, given: Subscription) -> Subscription:
    protocol, pending = given.protocol, replace(given, is_pending=True, is_authenticated=False)
    if topic.is_fifo:
        raise InvalidParameter(f"Invalid protocol type: {protocol}")
    if protocol in EMAIL_PROTOCOLS:
        if not _EMAIL.fullmatch(given.endpoint):
            raise InvalidParameter("Email address")
        return pending
    url, password = urls.split_password(protocol, given.endpoint)
    webhook = replace(pending, endpoint=url, password=password, token=token_hex(32))
    urls.check_host(engine.tuning.webhook_hosts, webhook)
    return webhook


async def subscribe(engine: Engine, topic: Topic, new: Subscription) -> Subscription:
    """Adds a subscription to the topic. `new` comes from `draft`. Returns `new`, or its endpoint's existing
    subscription, if that has the attributes of `new`. A pending webhook then needs `confirmation.request`. Also raises
    SubscriptionLimitExceeded."""
    if not new.is_queue:
        new = await passwords.seal(engine.key_ring, new)

    def change(current: Topic) -> Topic:
        existing = find_same(engine.key_ring, current, new)
        if existing is None:
            if len(current.subscriptions) >= rules.get_subscriptions_max(current):
                raise SubscriptionLimitExceeded(rules.get_subscriptions_max(current))
            return current.with_subscription(new)
        if passwords.get(engine.key_ring, existing) is None:
            existing = passwords.copy(new, existing)
            current = current.with_subscription(existing)
        if existing.is_cancelled:
            return current.with_subscription(replace(new, id=existing.id))
        if existing.is_pending and not existing.attributes:  # An export can't tell those of a pending one.
            return current.with_subscription(rules.change_subscription(current, existing, new.attributes))
        if not (new.filter_policy or existing.filter_policy) and (scope := new.attributes.get("FilterPolicyScope")):
            existing = rules.change_subscription(current, existing, {"FilterPolicyScope": scope})
            current = current.with_subscription(existing)
        if not rules.is_same({**existing.attributes, **new.attributes}, existing.attributes):
            raise InvalidParameter(f"Attributes Reason: {SUBSCRIPTION_EXISTS}")
        return current

    changed = await topics.edit(engine, topic, change)
    return changed.find_subscription(new.id) or find_same(engine.key_ring, changed, new) or new


async def set_attributes(engine: Engine, topic: Topic, subscription_id: str, changes: Mapping[str, str]) -> None:
    """Changes a subscription's attributes, all or none. A new filter does not inherit a leftover scope. Setting an
    unchanged ReplayPolicy starts its replay again only if that has failed."""
    lacks_scope = "FilterPolicy" in changes and "FilterPolicyScope" not in changes

    def change(current: Topic) -> Topic:
        existing = current.find_subscription(subscription_id)
        if existing is None:
            raise NotFound("Subscription")
        if REPLAY_POLICY in changes and existing.replay and existing.replay.stage is Stage.FAILED:
            existing = replace(existing, replay=None)
        reset = {"FilterPolicyScope": ""} if lacks_scope and existing.has_leftover_scope else {}
        return current.with_subscription(rules.change_subscription(current, existing, {**changes, **reset}))

    await topics.edit(engine, topic, change)


async def unsubscribe(engine: Engine, topic: Topic, subscription_id: str) -> None:
    """Removes the subscription, if the topic still has it. What still waits for a webhook is discarded."""

    def change(current: Topic) -> Topic:
        if current.find_subscription(subscription_id) is None:
            return current
        now_ms = engine.clock.now_ms()
        counts = Counter(current.list_unsubscribes(now_ms)) + Counter([now_ms // 1_000])
        return replace(current.without_subscription(subscription_id), unsubscribes=dict(counts))

    await topics.edit(engine, topic, change)
    backlog.discard(engine, topic, filter(None, [topic.find_subscription(subscription_id)]))


def find_same(key_ring: KeyRing, topic: Topic, wanted: Subscription) -> Subscription | None:
    """Returns the subscription of that endpoint. Each account has its own for a URL or an address. A subscription whose
    password can't be decrypted matches any password, so that subscribing again replaces it."""
    if wanted.is_queue:
        return find_by_queue(topic, wanted.endpoint)
    key = wanted.owner, wanted.protocol, wanted.endpoint
    alike = (one for one in topic.subscriptions if (one.owner, one.protocol, one.endpoint) == key)
    by_password = {passwords.get(key_ring, one): one for one in alike}
    return by_password.get(passwords.get(key_ring, wanted)) or by_password.get(None)


def find_by_queue(topic: Topic, queue_arn: str) -> Subscription | None:
    """Returns the subscription of this queue, or None. A queue has one subscription to a topic, whichever region its
    ARN names."""
    name = name_of_arn(queue_arn)
    ending = f":{name.account}:{name.name}" if name else "\0"
    return next((one for one in topic.subscriptions if one.endpoint.endswith(ending) and one.is_queue), None)
