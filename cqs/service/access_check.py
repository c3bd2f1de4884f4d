"""Tells whether a user may perform an action on a queue or topic, and why, for CheckAccess and the console. It asks the
same functions that authorize real calls.

It judges the main resource only, so a call that names a second queue takes a second question.
"""

import re
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from msgspec.structs import replace

from cqs.auth import authorize, restrictions, topics
from cqs.config import Config
from cqs.errors import AccessDenied, IdentityError, QueueDoesNotExist
from cqs.model.action_table import ACTIONS, SNS, UNRESTRICTED, Action, list_needed
from cqs.model.identity import Caller, Circumstances, Mode, Session, User
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import Topic, TopicName
from cqs.service.engine import Engine
from cqs.service.topics.topics import find as find_topic
from cqs.shapes.identities import LEFT_OPEN, CheckAccessRequest, CheckAccessResult
from cqs.store.backend import Backend
from cqs.util.net import parse_address
from cqs.util.search import contains

_RESOURCE = re.compile(r"(?:arn:aws:(sqs|sns):([a-z0-9-]+):([0-9]{12}):)?([A-Za-z0-9_.-]{1,256}|\*)")
_ANY_SESSION = Session(b"", "*", 0)
_NOTE_IF_OPEN = ' That is with auth = "signed"; a server with auth = "open" checks nothing.'


class Resources(NamedTuple):
    """Looks up a server's queues and topics for an access check. `region` is the region of new ones."""

    mode: Mode
    region: str
    find_queue: Callable[[QueueName], Awaitable[Queue | None]]
    find_topic: Callable[[TopicName], Awaitable[Topic | None]]


def read_engine(engine: Engine, mode: Mode) -> Resources:
    """Returns the resources as a running server has them."""
    return Resources(
        mode, engine.tuning.region, engine.coherence.registry_sync.read_current, lambda key: find_topic(engine, key)
    )


def read_backend(backend: Backend, config: Config) -> Resources:
    """Returns the resources as the store has them, for a command that runs without a server."""

    async def find_queue(key: QueueName) -> Queue | None:
        return next((one for one in (await backend.read_catalog()).queues if one.key == key), None)

    async def find(key: TopicName) -> Topic | None:
        return next((one for one in (await backend.read_catalog()).topics if one.key == key), None)

    return Resources(Mode(config.security.auth), str(config.behaviour.region), find_queue, find)


async def explain_access(
    resources: Resources, user: User, request: CheckAccessRequest, home: str, now_ms: int
) -> CheckAccessResult:
    """Returns whether the user may perform the action, and the reason. A user with a trust is judged as a role.
    Raises IdentityError for a malformed question, StoreUnavailable."""
    named = _RESOURCE.fullmatch(request.resource)
    if named is None:
        raise IdentityError(f"{request.resource[:100]!r} is neither the name nor the ARN of a queue or topic, nor *.")
    service_of_arn, region, account, name = named.groups("")
    if request.source_ip and parse_address(request.source_ip) is None:
        raise IdentityError(f"{request.source_ip[:100]!r} is not an IP address.")
    service, row = _find_action(request.action, service_of_arn)
    caller = Caller(
        account=user.account,
        user=user.name,
        user_id=user.user_id,
        role=user.role,
        policy=user.policy,
        circumstances=Circumstances(
            now_ms=now_ms, source_ip=request.source_ip or None, is_secure=request.secure_transport
        ),
    )
    if row.resource == "account" and row.name != "GetNodeStatistics":  # That one may be asked of a single queue.
        name = "*"
    arn = f"arn:aws:{service}:{region or resources.region}:{account or user.account}:{name}"

    async def judge(who: Caller) -> tuple[bool, str]:
        try:
            if not user.is_enabled:
                raise AccessDenied(f"{user.name} is disabled")
            return True, await _explain(resources, who, row, arn, home)
        except AccessDenied as error:
            return False, error.text
        except QueueDoesNotExist:
            return False, f"No policy in force lets {user.name or user.account} see this queue of another account"

    is_allowed, reason = with_key = await judge(caller)
    if user.trusts:
        is_allowed, reason = await judge(replace(caller, session=_ANY_SESSION))
        if is_allowed is not with_key[0]:
            reason += f". That is with temporary credentials. With an access key it is otherwise: {with_key[1]}"
    if "sns:Subscribe" in list_needed(row.name):
        reason += ". A condition on sns:Protocol or sns:Endpoint may decide otherwise for a given subscriber"
    note = _NOTE_IF_OPEN if resources.mode is Mode.OPEN else ""
    return CheckAccessResult(allowed=is_allowed, reason=f"{reason}.{note}")


def describe_open_conditions(source_ip: str | None, *policies: str) -> str:
    """Returns a sentence, without its full stop, if the policies name something of a call that a question leaves open.
    Otherwise returns ""."""
    unknown = (*(() if source_ip else ("aws:SourceIp",)), "aws:UserAgent", "aws:Referer")
    keys = " and ".join(key for key in unknown if any(contains(one, key) for one in policies))
    return keys and f"A condition on {keys}, {LEFT_OPEN}, may decide otherwise for a real call"


def _find_action(text: str, service_of_arn: str) -> tuple[str, Action]:
    """Returns the service of the named action's resource, and the action's row."""
    prefix, _, name = text.lower().rpartition(":")
    rows = SNS if prefix == "sns" or (service_of_arn == "sns" and name in map(str.lower, SNS)) else ACTIONS
    row = next((one for one in rows.values() if one.name.lower() == name), None)
    if row is None or prefix not in ("", "sqs", "sns", "sts"):
        raise IdentityError(f"{text[:100]!r} is no action; write one such as SendMessage or sns:Publish.")
    service = "sns" if row is SNS.get(row.name) or row.resource in ("topic", "subscription") else "sqs"
    if service_of_arn not in ("", service):
        raise IdentityError(f"{row.name} is not performed on a resource of {service_of_arn}.")
    return service, row


async def _explain(resources: Resources, caller: Caller, row: Action, arn: str, home: str) -> str:
    """Returns why the call is allowed. Raises AccessDenied, QueueDoesNotExist."""
    _, _, service, region, account, name = arn.split(":")
    mode = Mode.ENFORCED if resources.mode is Mode.ENFORCED else Mode.SIGNED  # An open server answers as a signed one.
    resource_policy = ""
    by_role = f"The role {caller.role.value} allows {row.name}"
    if row.resource == "server" or (row.name == "GetNodeStatistics" and name == "*"):
        authorize.authorize_server(caller, row.name, home)
    if row.name in UNRESTRICTED or not list_needed(row.name) or name == "*":
        authorize.authorize_account(caller, row.name)
    elif service == "sns":
        topic = await resources.find_topic(TopicName(account, name))
        topics.authorize(mode, caller, row.name, arn, topic)
        if topic is not None:
            arn = topic.arn
            resource_policy = "" if row.resource == "subscription" else topic.attributes.get("Policy", "")
    else:
        if_created = Queue(account=account, name=name, region=region, uid=0, created_ms=0, modified_ms=0)
        queue = await resources.find_queue(if_created.key) or if_created
        arn, resource_policy = queue.arn, queue.settings.policy
        (authorize.authorize_queue if mode is Mode.ENFORCED else authorize.authorize_own_queue)(caller, row.name, queue)
    if account != caller.account:
        by_role += ", and so does the resource's policy"
    if row.name in UNRESTRICTED:
        return f"Every user may call {row.name}"
    note = describe_open_conditions(caller.circumstances.source_ip, caller.policy, resource_policy)
    note = note and f". {note}"
    if not caller.policy:
        return f"{by_role}; {caller.user} has no policy{note}"
    reasons = [
        f"statement {number} of the user's policy allows {one}" if number else f"the resource's policy allows {one}"
        for one, number in restrictions.explain(caller, row.name, arn, resource_policy if mode is Mode.ENFORCED else "")
    ]
    return f"{by_role}, and {' and '.join(reasons)} on {arn}{note}"
