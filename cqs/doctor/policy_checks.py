"""Finds the stored policies with a Deny that protects nothing."""

from __future__ import annotations

from collections.abc import Iterator

from cqs.auth.policy.lint import check_resource_policy, check_user_policy
from cqs.auth.policy.parser import read_stored
from cqs.identity import Mode
from cqs.store.backend import Catalogued
from cqs.util.finding import Finding, warning


def check_policies(stored: Catalogued, mode: Mode, home: str) -> Iterator[Finding]:
    """Yields a warning for each stored policy that does not restrict what it seems to. `home` is the server's own
    account."""
    users = stored.identities.users
    accounts = {home, *(one.account_id for one in stored.identities.accounts)}
    accounts |= {one.account for one in stored.queues} | {one.account for one in stored.topics}
    for user in users:
        for text in check_user_policy(user.policy, user.account, accounts):
            yield warning(f"user {user.name}", text, "correct it with `cqs user policy`, or in the users file")
    if mode is Mode.OPEN and (restricted := [user.name for user in users if user.policy]):
        text = f'with auth = "open", no policy of a user holds, such as that of {restricted[0]}'
        yield warning("policies", text, 'set auth = "signed"')

    principals = accounts | {user.arn for user in users}
    resources = [("queue", one.arn, one.settings.policy) for one in stored.queues]
    resources += [("topic", one.arn, one.attributes.get("Policy", "")) for one in stored.topics]
    for kind, arn, policy in resources:
        for text in check_resource_policy(policy, arn, principals):
            yield warning(f"{kind} {arn}", text, "correct its attribute Policy")
    if mode is not Mode.ENFORCED and (denying := [arn for _, arn, policy in resources if _has_deny(policy)]):
        text = f'with auth = "{mode}", no Deny of a queue or topic holds, such as that of {denying[0]}'
        yield warning("policies", text, 'set auth = "enforced"')


def _has_deny(text: str) -> bool:
    policy = read_stored(text)
    return policy is not None and not all(one.is_allow for one in policy.statements)
