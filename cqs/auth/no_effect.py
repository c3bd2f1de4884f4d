"""Warns of changes to users, keys and policies that are stored, but do not do what they seem to. The console and the
commands show the same warnings. Each is a clause without a full stop, and is safe to print."""

from collections.abc import Collection

from cqs.auth.policy import identity, parser
from cqs.auth.policy.conditions import Glob
from cqs.auth.policy.lint import check_resource_policy
from cqs.model.action_table import AWS_ACTIONS, is_in_role
from cqs.model.identity import Mode, Role
from cqs.model.trusts import KUBERNETES


def check_restriction(mode: Mode) -> list[str]:
    """Returns the warnings about a change that takes rights away, such as disabling or deleting a user or key."""
    if mode is not Mode.OPEN:
        return []
    return ['this has no effect on calls to the API, since a server with auth = "open" accepts them all']


def check_credential(name: str, *, is_enabled: bool) -> list[str]:
    """Returns the warnings about giving this user a password, a trust or a working key."""
    return [] if is_enabled else [f"this has no effect while the user {name} is disabled"]


def check_issuer(issuer: str, known: Collection[str]) -> list[str]:
    """Returns the warnings about a trust in this issuer. `known` are the issuers of the setting oidc_issuers."""
    if issuer in known:
        return []
    unless = ", unless that is the issuer of the server's Kubernetes cluster" if KUBERNETES in known else ""
    return [f"a trust in {issuer} has no effect until the server's setting oidc_issuers names it{unless}"]


def check_rights(role: Role, policy: str, mode: Mode) -> list[str]:
    """Returns the warnings about a user whose role or policy was just set."""
    is_restricted = bool(policy) or role is Role.READ_ONLY
    return check_role(role, policy) + (check_restriction(mode) if is_restricted else [])


def check_role(role: Role, policy: str) -> list[str]:
    """Returns a warning if a user's policy allows actions that its role refuses. A pattern such as `sqs:*`, of which
    the role admits a part, is taken to mean that part."""
    allows = [one for one in identity.read_stored(policy).statements if one.is_allow] if policy else []
    patterns = [pattern for one in allows if not one.is_not_action for pattern in one.actions]
    refused = list(dict.fromkeys(name for one in patterns for name in _list_if_all_refused(one, role)))
    if not refused:
        return []
    return [f"the policy's Allow of {', '.join(refused)} has no effect, since the role {role} does not allow that"]


def check_queue_policy(text: str, arn: str, mode: Mode) -> list[str]:
    """Returns the warnings about the policy that this queue was just given."""
    policy = parser.read_stored(text) if text else None
    warnings = check_resource_policy(text, arn)
    if policy is not None and mode is Mode.OPEN:
        return [*warnings, 'it has no effect, since a server with auth = "open" applies no policy']
    if policy is not None and mode is Mode.SIGNED and any(one.is_allow for one in policy.statements):
        return [*warnings, 'an Allow has no effect on a server with auth = "signed"; it needs auth = "enforced"']
    return warnings


def _list_if_all_refused(pattern: Glob, role: Role) -> list[str]:
    matched = [
        name for service, rows in AWS_ACTIONS.items() for name in rows if pattern.matches(f"{service}:{name.lower()}")
    ]
    return [] if any(is_in_role(role, name) for name in matched) else matched
