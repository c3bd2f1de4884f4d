"""The policy of a queue or topic, and its verdict on a request. Pure.

    any Deny that applies            → denied, regardless of other statements
    else any Allow that applies      → allowed
    else                             → silent: only the owner's account may

A statement applies if it names the caller, the action and the queue, and all its conditions hold. The order of
statements does not matter. `cqs.auth.policy.parser` parses policies, and says what it rejects.
"""

from dataclasses import dataclass, field
from enum import Enum

from cqs.auth.policy.conditions import Condition, Glob
from cqs.model.identity import Caller

MATCHES_CACHED_MAX = 256
_Call = tuple[str, str, str, str, str | bool]
"""Permission, resource, account, user, and whether it is a session, or its ARN if a statement names that."""


class Verdict(Enum):
    """Tells what a policy says about a request. SILENT means that no statement applies."""

    ALLOWED = "allowed"
    DENIED = "denied"
    SILENT = "silent"


@dataclass(frozen=True, slots=True)
class Principal:
    """Tells whom a statement names: everybody, an account with all its users, one ARN, or a service; with none of
    these, no caller. The ARN of a user or of its role takes in all sessions of that role."""

    account: str = ""
    arn: str = ""
    service: str = ""
    is_everybody: bool = False

    def covers(self, caller: Caller) -> bool:
        if self.is_everybody:
            return True
        if caller.service:
            return caller.service == self.service
        if self.account:
            return caller.account == self.account
        return caller.arn == self.arn or (caller.session is not None and self.arn in caller.principal_arns)


@dataclass(frozen=True, slots=True)
class Statement:
    """Allows or denies some principals some actions on some resources, under conditions. `actions` are lower-case
    patterns, such as "sqs:get*". The is_not_… flags negate the corresponding list."""

    is_allow: bool
    principals: tuple[Principal, ...]
    actions: tuple[Glob, ...]
    resources: tuple[Glob, ...]
    conditions: tuple[Condition, ...] = ()
    is_not_principal: bool = False
    is_not_action: bool = False
    is_not_resource: bool = False
    sid: str = ""
    is_own_account: bool | None = None
    """True limits the statement to resources of the caller's account, and False to those of other accounts. None sets
    no limit."""

    def names_action(self, action: str) -> bool:
        return any([pattern.matches(action) for pattern in self.actions]) is not self.is_not_action

    def names(self, caller: Caller) -> bool:
        """Returns whether the statement's Principal or NotPrincipal takes in the caller."""
        return any([one.covers(caller) for one in self.principals]) is not self.is_not_principal

    def matches(self, caller: Caller, permission: str, resource: str) -> bool:
        """Returns whether the statement applies, conditions aside."""
        action = f"{resource.split(':')[2]}:{permission.lower()}"
        return (
            self.names(caller)
            and self.names_action(action)
            and (self.is_own_account is None or self.is_own_account is (resource.split(":")[4] == caller.account))
            and any([pattern.matches(resource) for pattern in self.resources]) is not self.is_not_resource
        )

    def is_met(self, caller: Caller) -> bool:
        """Returns whether all conditions hold."""
        return all([condition.holds(caller) for condition in self.conditions])


@dataclass(frozen=True, slots=True)
class Policy:
    """Holds the parsed statements of a queue's, topic's or user's policy, and evaluates them."""

    statements: tuple[Statement, ...]
    _matching: dict[_Call, tuple[Statement, ...]] = field(default_factory=dict, compare=False, repr=False)
    """Cache of the statements that match a call, conditions aside: the same few users make the same few calls all
    day."""
    _arns: frozenset[str] = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_arns", frozenset(one.arn for each in self.statements for one in each.principals))

    def verdict(self, caller: Caller, permission: str, resource: str) -> Verdict:
        """Returns the verdict on the caller performing `permission` ("SendMessage") on what has the ARN `resource`."""
        applying = [one.is_allow for one in self.list_applying(caller, permission, resource)]
        if not applying:
            return Verdict.SILENT
        return Verdict.ALLOWED if all(applying) else Verdict.DENIED

    def list_applying(self, caller: Caller, permission: str, resource: str) -> list[Statement]:
        """Returns the statements that match the call and whose conditions hold."""
        session = caller.session is not None and (caller.arn if caller.arn in self._arns else True)
        call = permission, resource, caller.account, caller.user, session
        matching = self._matching.get(call)
        if matching is None:
            if len(self._matching) >= MATCHES_CACHED_MAX:
                self._matching.clear()
            matching = tuple([one for one in self.statements if one.matches(caller, permission, resource)])
            self._matching[call] = matching
        return [one for one in matching if one.is_met(caller)]

    def allows_something_to(self, caller: Caller) -> bool:
        """Returns whether an Allow names the caller, who may then be told that the queue exists."""
        return any(one.is_allow and one.names(caller) for one in self.statements)
