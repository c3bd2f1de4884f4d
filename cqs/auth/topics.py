"""Who may use a topic, and into which queues a topic may deliver.

    mode        a topic may be used by                        it delivers to
    open        anybody                                       any queue
    signed      its account, as far as the role allows, and   queues of its account, unless their policy denies
                unless its policy denies it                   SendMessage to the principal sns.amazonaws.com
    enforced    … and by other accounts, as far as its        queues whose policy allows that, with aws:SourceArn set
                policy allows                                 to the topic

No Deny keeps the owner's administrators from reading and setting a topic's attributes, so they can repair its policy.
Except in open mode, a queue is subscribed only by its own account. A webhook belongs to the account that subscribed it,
and in signed mode only those of the topic's account are called. Deliveries are checked one by one, so a changed mode or
queue policy counts for existing subscriptions.
"""

import re

from msgspec.structs import replace

from cqs.auth.policy.model import Verdict
from cqs.auth.policy.parser import read_stored
from cqs.auth.restrictions import authorize_identity
from cqs.errors import AccessDenied
from cqs.model.action_table import ACTIONS, SNS, is_in_role
from cqs.model.identity import Caller, Circumstances, Mode, Role
from cqs.model.queue import Queue, name_of_arn
from cqs.model.topic import Subscription, Topic

SERVICE = "sns.amazonaws.com"
MISSING, REFUSING = "does not exist", "refuses this topic"
REFUSED_ACCOUNT = "belongs to another account than the topic, which auth = signed does not allow"
TOPIC_GRANTS = frozenset(one.permission for one in SNS.values() if one.is_grantable)
"""What a topic's policy can allow to other accounts."""
_REPAIRING = frozenset({"GetTopicAttributes", "SetTopicAttributes", "RemovePermission"})
_LOGIN = re.compile(r"^(https?://)[^/?#]*@")


def attach_subscriber(caller: Caller, protocol: str, endpoint: str) -> Caller:
    """Returns the caller with the keys sns:Protocol and sns:Endpoint. A URL loses its login, which could disguise its
    host, and the protocol its capitals."""
    protocol, endpoint = protocol.lower(), _LOGIN.sub(r"\1", endpoint)
    return replace(caller, circumstances=replace(caller.circumstances, protocol=protocol, endpoint=endpoint))


def authorize(mode: Mode, caller: Caller, action: str, arn: str, topic: Topic | None = None) -> None:
    """Checks that the caller may use the action on the topic with this ARN, which need not exist. Raises
    AccessDenied."""
    if mode is Mode.OPEN:
        return
    permission, is_own = ACTIONS[action].permission, caller.account == arn.split(":")[4]
    policy = topic.attributes.get("Policy", "") if topic is not None and mode is Mode.ENFORCED else ""
    if topic is not None and (is_own or policy):
        check_not_denied(caller, action, topic)
    is_granted = is_own or (
        topic is not None
        and permission in TOPIC_GRANTS
        and _evaluate(policy, caller, permission, topic.arn) is Verdict.ALLOWED
    )
    if not is_granted:
        raise _deny(caller, permission, arn, f"because no resource-based policy allows the SNS:{permission} action")
    authorize_role(mode, caller, action, arn)
    if caller.policy:
        authorize_identity(caller, action, topic.arn if topic else arn, policy)


def check_not_denied(caller: Caller, action: str, topic: Topic) -> None:
    """Raises AccessDenied if the topic's policy denies the action to this caller."""
    policy, permission = topic.attributes.get("Policy"), ACTIONS[action].permission
    if not policy or (caller.role is Role.ADMINISTRATOR and caller.account == topic.account and action in _REPAIRING):
        return
    if _evaluate(policy, caller, permission, topic.arn) is Verdict.DENIED:
        raise _deny(caller, permission, topic.arn, "with an explicit deny in a resource-based policy")


def authorize_role(mode: Mode, caller: Caller, action: str, arn: str = "*") -> None:
    """Checks that the caller's role includes the action. Raises AccessDenied."""
    permission = ACTIONS[action].permission
    if mode is not Mode.OPEN and not is_in_role(caller.role, permission):
        raise _deny(caller, permission, arn, f"because the role {caller.role.value} does not allow it")


def authorize_endpoint(mode: Mode, caller: Caller, action: str, queue_arn: str) -> None:
    """Checks that the caller may name this queue in a subscription. Raises AccessDenied."""
    name = name_of_arn(queue_arn)
    if mode is not Mode.OPEN and (name is None or name.account != caller.account):
        raise _deny(caller, action, queue_arn, "because only its own account can subscribe a queue")


def authorize_copies(mode: Mode, caller: Caller, action: str, topic: Topic, subscription: Subscription) -> None:
    """Checks that the caller may use the action on the messages that a subscriber has refused. The caller must be in
    the subscriber's account, and be allowed to subscribe today. Otherwise it could read messages here that a changed
    mode withholds from its queue. Raises AccessDenied."""
    authorize_role(mode, caller, action, topic.arn)
    if subscription.is_queue:
        authorize_endpoint(mode, caller, action, subscription.endpoint)
    elif mode is not Mode.OPEN and caller.account != subscription.owner:
        raise _deny(caller, action, topic.build_arn(subscription), "because it belongs to another account")
    caller = attach_subscriber(caller, subscription.protocol, subscription.endpoint)
    authorize(mode, replace(caller, role=Role.OPERATOR), "Subscribe", topic.arn, topic)
    authorize_identity(caller, action, topic.arn)


def find_problem(mode: Mode, topic: Topic, queue: Queue | None, now_ms: int) -> str:
    """Returns why the queue takes no copy of the topic: MISSING or REFUSING; "" if it does."""
    if queue is None:
        return MISSING
    return "" if may_deliver(mode, topic, queue, now_ms) else REFUSING


def may_call(mode: Mode, topic: Topic, webhook: Subscription) -> bool:
    """Returns whether the topic may post to this webhook."""
    return mode is not Mode.SIGNED or webhook.owner == topic.account


def may_deliver(mode: Mode, topic: Topic, queue: Queue, now_ms: int) -> bool:
    """Returns whether the topic may send to this queue."""
    if mode is Mode.OPEN:
        return True
    if mode is Mode.SIGNED and (queue.account != topic.account or not queue.settings.policy):
        return queue.account == topic.account
    circumstances = Circumstances(now_ms=now_ms // 1_000 * 1_000, is_secure=True, source_arn=topic.arn)
    caller = Caller(account="", service=SERVICE, circumstances=circumstances)
    verdict = _evaluate(queue.settings.policy, caller, "SendMessage", queue.arn)
    return verdict is Verdict.ALLOWED or (mode is Mode.SIGNED and verdict is Verdict.SILENT)


def _evaluate(text: str, caller: Caller, permission: str, resource: str) -> Verdict:
    policy = read_stored(text) if text else None
    return Verdict.SILENT if policy is None else policy.verdict(caller, permission, resource)


def _deny(caller: Caller, permission: str, resource: str, why: str) -> AccessDenied:
    return AccessDenied(
        f"User: {caller.arn} is not authorized to perform: SNS:{permission} on resource: {resource} {why}"
    )
