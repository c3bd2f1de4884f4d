"""Answers "Test the policy" with the code behind `cqs user can`.

Only a viewer who manages an account's users learns which of them exist, and what their roles and policies allow. Any
other question is answered for a stand-in, which is an operator of that name without a policy of its own. Viewers may
always ask about themselves.
"""

from typing import Literal

import msgspec

from cqs.errors import IdentityError
from cqs.model.identity import ACCOUNT_ID, USER_NAME, Mode, Role, User
from cqs.model.queue import Queue, QueueName
from cqs.service.access_check import describe_open_conditions, explain_access, read_engine
from cqs.shapes.identities import CheckAccessRequest
from cqs.util.net import parse_address

from ..context import RequestContext
from ..forms.problems import Problems
from ..security.roles import MANAGE


class Verdict(msgspec.Struct, frozen=True):
    """Says whether a call would be allowed, and why. `kind` is its CSS class; "flight" means that it depends."""

    kind: Literal["good", "flight", "danger"]
    text: str


async def judge_call(
    context: RequestContext, queue: Queue, who: str, action: str, source_ip: str, *, is_secure: bool
) -> Verdict:
    """Returns whether `who` may perform the action on the queue, with the policy that `queue` has, saved or not. `who`
    is an account, account/user, or a user of the queue's account. Raises BadInput, StoreUnavailable."""
    console, viewer = context.console, context.viewer
    account, _, name = who.partition("/") if "/" in who or ACCOUNT_ID.fullmatch(who) else (queue.account, "", who)
    with Problems() as problems:
        if not who or not ACCOUNT_ID.fullmatch(account) or (name and not USER_NAME.fullmatch(name)):
            problems.add("caller", "Enter a user, an account of twelve digits, or both, such as 111122223333/alice.")
        if source_ip and parse_address(source_ip) is None:
            problems.add("ip", f"{source_ip[:100]!r} is not an IP address.")
    is_known = bool(name) and viewer.sees(account) and (viewer.may(MANAGE) or name == viewer.user)
    user = await _find_user(context, account, name) if is_known else _make_stand_in(account, name)
    if user is None:
        return Verdict("danger", f"No. Account {account} has no user {name!r}.")
    question = CheckAccessRequest(
        user_name=name, action=action, resource=queue.arn, source_ip=source_ip, secure_transport=is_secure
    )

    async def find_queue(_: QueueName) -> Queue:
        return queue

    resources = read_engine(console.engine, Mode(console.about.mode))._replace(find_queue=find_queue)
    try:
        answer = await explain_access(resources, user, question, console.about.home, context.now_ms)
    except IdentityError as error:
        return Verdict("danger", str(error))
    left_open = describe_open_conditions(source_ip, queue.settings.policy, user.policy)
    if not answer.allowed:
        whom = "" if is_known else ", for an operator without a policy of its own"
        return Verdict("danger", f"No{whom}. {answer.reason}{left_open and f' {left_open}.'}")
    if left_open:
        return Verdict("flight", f"That depends on the call. {answer.reason if is_known else f'{left_open}.'}")
    if is_known:
        return Verdict("good", f"Yes. {answer.reason}")
    rest = f"Only an administrator of {account} can test the user." if name else "Enter a user for a full answer."
    return Verdict(
        "flight",
        f"That depends on the user. The queue admits this call, but the user must exist, and its role and its own "
        f"policy must allow {action}. {rest}",
    )


async def _find_user(context: RequestContext, account: str, name: str) -> User | None:
    users = (await context.console.accounts.identities()).users
    return next((one for one in users if (one.account, one.name) == (account, name)), None)


def _make_stand_in(account: str, name: str) -> User:
    return User(name=name, account=account, role=Role.OPERATOR, user_id="", created_ms=0)
