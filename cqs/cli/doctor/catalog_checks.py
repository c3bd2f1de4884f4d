"""Finds the stored queues, policies and subscriptions that do not do what they seem to. It judges by the given
settings, which need not be the running server's."""

from collections.abc import Iterator, Sequence

from cqs.auth.no_effect import check_role
from cqs.auth.policy.lint import check_resource_policy, check_user_policy
from cqs.auth.policy.parser import read_stored
from cqs.auth.topics import MISSING, SERVICE, find_problem, may_call
from cqs.config import Config, Loaded
from cqs.errors import AccessDenied
from cqs.model.history import Stage
from cqs.model.identity import Mode
from cqs.model.options.pause_end import describe_pause
from cqs.model.options.tag_names import describe_unused_tags
from cqs.model.queue import Queue, QueueName, RedriveAllow, name_of_arn
from cqs.service.dead_letter_retention import list_early_expiries
from cqs.service.topics import problems
from cqs.service.webhooks import urls
from cqs.store.backend import Catalogued
from cqs.util.allowed_hosts import AllowedHosts
from cqs.util.finding import Finding, ok, warning

NAMED_MAX = 10
_TO_ALLOW = {
    Mode.SIGNED: "look for a Deny in the queue's policy; a queue of another account needs auth = enforced",
    Mode.ENFORCED: f"let the queue's policy allow SendMessage to {SERVICE}, for this topic and its account",
}


def check_queues(queues: Sequence[Queue]) -> Iterator[Finding]:
    """Yields a warning for each dead-letter queue that is missing, refuses a source or expires its messages early, each
    missing archive, and each tag that looks like one of ours and has no effect."""
    names = {queue.key for queue in queues}
    allows: dict[QueueName | None, RedriveAllow | None] = {one.key: one.settings.redrive_allow for one in queues}
    for queue in queues:
        part, redrive = f"queue {queue.arn}", queue.settings.redrive
        if redrive is not None and name_of_arn(redrive.target_arn) not in names:
            text = f"its dead-letter queue {redrive.target_arn} does not exist, so failed messages are delivered again"
            yield warning(part, text, "create that queue, or change the RedrivePolicy")
        if redrive and (allow := allows.get(name_of_arn(redrive.target_arn))) and not allow.admits(queue.key):
            text = f"its dead-letter queue {redrive.target_arn} does not admit it, so failed messages stay"
            yield warning(part, text, "change that queue's RedriveAllowPolicy, or the RedrivePolicy")
        if queue.archive_key and queue.archive_key not in names:
            text = f"its archive {queue.archive_key.name} does not exist, so deleted messages are not kept"
            yield warning(part, text, "create that queue, or change the tag cqs:archive")
        for text in describe_unused_tags(queue.name, queue.tags):
            yield warning(part, text, "remove it with `cqs set --untag`")
    for queue, found in list_early_expiries(queues):
        yield warning(f"queue {queue.arn}", found.problem, found.remedy)


def check_pauses(queues: Sequence[Queue], now_ms: int) -> Iterator[Finding]:
    """Yields a warning for each paused queue."""
    for queue in queues:
        if queue.is_paused(now_ms):
            text = describe_pause(queue.name, queue.paused_until_ms)
            yield warning(f"queue {queue.arn}", text, "resume it before its messages expire")


def check_encryption(loaded: Loaded[Config], queues: Sequence[Queue]) -> Iterator[Finding]:
    """Reports which messages are encrypted, and warns of queues that ask an open server for it in vain."""
    security = loaded.config.security
    asking = {queue.name for queue in queues if queue.settings.asks_for_encryption}
    if security.is_encrypt_messages:
        yield ok("encryption", "new messages are encrypted at rest")
    elif asking and security.auth == Mode.OPEN:
        text = f"an open server does not encrypt the queues that ask for it: {join_names(asking)}"
        yield warning("encryption", text, 'set auth = "signed", or encrypt_messages')
    elif asking:
        yield ok("encryption", f"once all servers have this version, these queues are encrypted: {join_names(asking)}")


def join_names(names: set[str]) -> str:
    """Lists the first few names, and counts the rest."""
    rest = f" and {len(names) - NAMED_MAX:,} more" if len(names) > NAMED_MAX else ""
    return ", ".join(sorted(names)[:NAMED_MAX]) + rest


def check_policies(stored: Catalogued, mode: Mode, home: str) -> Iterator[Finding]:
    """Yields a warning for each stored policy that does not restrict what it seems to. `home` is the server's own
    account."""
    users = stored.identities.users
    accounts = {home, *(one.account_id for one in stored.identities.accounts)}
    accounts |= {one.account for one in stored.queues} | {one.account for one in stored.topics}
    for user in users:
        for text in check_user_policy(user.policy, user.account, accounts) + check_role(user.role, user.policy):
            yield warning(f"user {user.name}", text, "correct it with `cqs user policy`, or in the users file")
    if mode is Mode.OPEN and (restricted := [user.name for user in users if user.policy]):
        text = f'with auth = "open", user policies have no effect, such as the policy of {restricted[0]}'
        yield warning("policies", text, 'set auth = "signed"')

    principals = accounts | {user.arn for user in users}
    resources = [("queue", one.arn, one.settings.policy) for one in stored.queues]
    resources += [("topic", one.arn, one.attributes.get("Policy", "")) for one in stored.topics]
    for kind, arn, policy in resources:
        for text in check_resource_policy(policy, arn, principals):
            yield warning(f"{kind} {arn}", text, "correct its attribute Policy")
    if mode is Mode.OPEN and (denying := [arn for _, arn, policy in resources if _has_deny(policy)]):
        text = f'with auth = "open", a Deny in a queue or topic policy has no effect, as on {denying[0]}'
        yield warning("policies", text, 'set auth = "signed"')


def _has_deny(text: str) -> bool:
    policy = read_stored(text)
    return policy is not None and not all(one.is_allow for one in policy.statements)


def check_subscriptions(stored: Catalogued, mode: Mode, now_ms: int) -> Iterator[Finding]:
    """Yields a warning for each subscribed queue or dead-letter queue that is missing or refuses its topic."""
    queues: dict[QueueName | None, Queue] = {queue.key: queue for queue in stored.queues}
    for topic in stored.topics:
        for one in topic.subscriptions:
            named = {
                one.dead_letter_arn: f"the dead-letter queue {one.dead_letter_arn} of {one.label}",
                one.endpoint: f"the subscribed queue {one.endpoint}",
            }
            for arn in dict.fromkeys(one.queue_arns):
                if problem := find_problem(mode, topic, queues.get(name_of_arn(arn)), now_ms):
                    to_do = "create the queue" if problem == MISSING else _TO_ALLOW[mode]
                    yield warning(
                        f"topic {topic.arn}", f"{named[arn]} {problem}", f"{to_do}; then run `cqs topic redrive`"
                    )


def check_replays(stored: Catalogued) -> Iterator[Finding]:
    """Yields a warning for each subscription whose replay has failed, or has ended and left it paused."""
    for topic in stored.topics:
        for one in topic.subscriptions:
            if one.replay and one.replay.stage is Stage.FAILED:
                effect = "it may lack older messages" if one.replay.joined_ms else "it gets no messages"
                text = f"the replay to {one.label} has not finished, so {effect}"
                yield warning(f"topic {topic.arn}", text, "set its ReplayPolicy again, or to {}")
            elif one.replay and not (one.replay.is_active or one.replay.joined_ms):
                text = f"{one.label} gets no new messages, since its ReplayPolicy has an EndingPoint"
                yield warning(f"topic {topic.arn}", text, "set a ReplayPolicy that starts there and has no EndingPoint")


def check_webhooks(stored: Catalogued, mode: Mode, hosts: AllowedHosts, now_ms: int) -> Iterator[Finding]:
    """Yields a warning for each webhook that fails, is unconfirmed or may not be called. It calls no receiver and looks
    up no name: a failure is the last one that a server has stored."""
    queues = {queue.key: queue for queue in stored.queues}
    webhooks = [(topic, one) for topic in stored.topics for one in topic.subscriptions if one.is_webhook]
    for topic, one in webhooks:
        problem = problems.find_problem(mode, topic, one, queues.get, now_ms)
        if not may_call(mode, topic, one):
            to_do = _TO_ALLOW[mode]
        elif one.is_cancelled or problem == problems.PAUSED:  # `check_replays` reports that.
            continue
        elif one.is_pending:
            to_do = "let the receiver visit the SubscribeURL; `cqs topic subscribe` sends the request again"
        else:
            to_do = "repair the receiver; then run `cqs topic redrive`"
        try:
            urls.check_host(hosts, one)
        except AccessDenied:
            problem, to_do = "has a host that the server may not call", "add the host to the setting webhook_hosts"
        if problem:
            yield warning(f"topic {topic.arn}", f"the webhook {one.label} {problem}", to_do)
