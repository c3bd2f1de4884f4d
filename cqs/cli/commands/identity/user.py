"""`cqs user`: manages users and their roles."""

import json
import sys
from collections.abc import Callable
from typing import BinaryIO

import click
import msgspec

from cqs.auth.policy.identity import SHORT_FORMS, compose
from cqs.cli.commands.group import AliasedGroup
from cqs.cli.commands.identity.identity_command import (
    WHERE,
    Change,
    IdentitySession,
    cells,
    confirmed_password,
    identity_command,
    moment,
    show_warnings,
)
from cqs.cli.commands.identity.target import locate
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.server_command import confirmed, table
from cqs.errors import CqsError
from cqs.model.identity import Role
from cqs.model.trusts import build_trust, list_variables
from cqs.shapes import identities as shapes
from cqs.shapes.shape import Shape
from cqs.util.text import decode_text, read_all


class _RoleName(click.Choice[str]):
    """Parses a role's name, in any case, with hyphen or underscore: files and policies use `read_only`."""

    def __init__(self) -> None:
        super().__init__([role.value for role in Role])

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        return super().convert(value.lower().replace("-", "_"), param, ctx)


_ROLES = _RoleName()


def _policy_options(function: Change) -> Change:
    for form, text in reversed(SHORT_FORMS.items()):
        function = click.option(
            f"--{form}", multiple=True, metavar="NAME", help=f"{text} May be repeated; * and ? are wildcards."
        )(function)
    text = "File with an IAM policy document, or - for standard input. May be repeated."
    return click.option("--policy", "files", multiple=True, type=click.File("rb"), metavar="FILE", help=text)(function)


def _trust_options(*required: str) -> Callable[[Change], Change]:
    options = {
        "issuer": ("URL", "Issuer of the OpenID Connect tokens, as their claim iss has it, or kubernetes."),
        "audience": ("TEXT", "Audience of the tokens, as their claim aud has it."),
        "subject": ("PATTERN", "Subject of the tokens, as their claim sub has it. May be repeated; * is a wildcard."),
    }

    def add_options(function: Change) -> Change:
        for name, (metavar, text) in reversed(options.items()):
            function = click.option(
                f"--{name}", metavar=metavar, help=text, multiple=name == "subject", required=name in required
            )(function)
        return function

    return add_options


def _compose(files: tuple[BinaryIO, ...], names: dict[str, tuple[str, ...]]) -> str:
    return compose([decode_text(read_all(file, "--policy"), "--policy") for file in files], names)


@click.group(
    cls=AliasedGroup,
    help=f"Manage users, who log in to the console, own access keys or trust an issuer of tokens.\n\n{WHERE}",
)
def command() -> None:
    pass


@identity_command(
    command,
    "add",
    "Create a user.\n\nA user without a password can't log in to the console. If you give --policy, --send or a "
    "similar option, the user's keys can do only what these options allow. If you give only --role, the keys can "
    "do everything that the role allows, with every queue and topic of the account.\n\nWith --issuer, --audience and "
    "--subject, the holders of such tokens can act as the user, and need no key.",
    is_first=True,
)
@click.argument("name")
@click.option(
    "--account",
    metavar="ID",
    help="The user's twelve-digit account id. A new account is created if necessary. [default: the server's own "
    "account]",
)
@click.option(
    "--role", type=_ROLES, help="The user's role. [default: operator, if you give --policy, --send or a similar option]"
)
@click.option("--password", "is_asked", is_flag=True, help="Prompt for a console password.")
@click.option(
    "--password-stdin", "--stdin", "is_from_input", is_flag=True, help="Read the password from standard input."
)
@_policy_options
@_trust_options()
def add(
    session: IdentitySession,
    name: str,
    account: str | None,
    role: str | None,
    is_asked: bool,
    is_from_input: bool,
    issuer: str | None,
    audience: str | None,
    subject: tuple[str, ...],
    files: tuple[BinaryIO, ...],
    **names: tuple[str, ...],
) -> None:
    trust = None
    if issuer is not None or audience is not None or subject:
        if issuer is None or audience is None or not subject:
            raise click.UsageError("a trust needs --issuer, --audience and --subject; for every subject, write '*'")
        build_trust(issuer, audience, subject)  # So that a mistake creates no user.
        trust = shapes.AddTrustRequest(user_name=name, issuer=issuer, audience=audience, subjects=list(subject))
    if policy := _compose(files, names):
        if is_asked or is_from_input:
            raise click.UsageError("a user with a policy can't log in to the console; leave out the password")
        role = role or Role.OPERATOR.value
        request = shapes.AddRestrictedUserRequest(user_name=name, role=role, account=account or "", policy=policy)
        _create(session, request, trust)
        return
    if role is None:
        raise click.UsageError(
            f"say what {name} may do: --send, --receive or the like, or --role operator for full access to all queues "
            "and topics of its account"
        )
    if is_from_input:
        warn_of_no_effect("with --password-stdin", "is_asked")
    password = confirmed_password(is_from_input) if is_asked or is_from_input else ""
    _create(session, shapes.AddUserRequest(user_name=name, role=role, account=account or "", password=password), trust)


@identity_command(command, "list", "List users.")
def list_users(session: IdentitySession) -> None:
    shown = [_describe_user(user) for user in session.call(shapes.ListUsersRequest(), shapes.ListUsersResult).users]
    session.show(shown, list(shown[0]) if shown else ["user"], map(cells, shown))


@identity_command(command, "show", "Show a user, whom it trusts, and the variables with which a workload acts as it.")
@click.argument("name")
def show(session: IdentitySession, name: str) -> None:
    (user,) = session.call(shapes.ListUsersRequest(user_name=name), shapes.ListUsersResult).users
    shown = _describe_user(user)
    parts = [table(list(shown), [cells(shown)])]
    variables = list_variables(user.role_arn, *locate(session.call)) if user.trusts else {}
    if user.trusts:
        rows = [(one.issuer, one.audience, subject) for one in user.trusts for subject in one.subjects]
        parts.append(table(["issuer", "audience", "subject"], rows))
        parts.append("A workload needs these variables, with its token's path and the URL at which it reaches CQS:")
        parts.append("\n".join(f"{key}={value}" for key, value in variables.items()))
    trusts = [msgspec.structs.asdict(one) for one in user.trusts]
    more = {"trusts": trusts, "role_arn": user.role_arn or None, "variables": variables}
    session.report(shown | more, "\n\n".join(parts))


@identity_command(
    command,
    "trust",
    "Let the holders of an issuer's tokens act as a user.\n\nThe subjects are added to those that the user trusts "
    "already. To trust every subject of the issuer, write --subject '*'.",
)
@click.argument("name")
@_trust_options("issuer", "audience", "subject")
def add_trust(session: IdentitySession, name: str, issuer: str, audience: str, subject: tuple[str, ...]) -> None:
    _change(session, shapes.AddTrustRequest(user_name=name, issuer=issuer, audience=audience, subjects=list(subject)))


@identity_command(
    command,
    "untrust",
    "End a user's trust in an issuer, and the temporary credentials that rest on it.\n\nWith --audience or --subject, "
    "only that part is removed. Write each as `cqs user show` prints it.",
)
@click.argument("name")
@_trust_options("issuer")
def drop_trust(
    session: IdentitySession, name: str, issuer: str, audience: str | None, subject: tuple[str, ...]
) -> None:
    if audience == "":
        raise click.UsageError("--audience is blank; for every audience, leave it out")
    request = shapes.DropTrustRequest(user_name=name, issuer=issuer, audience=audience or "", subjects=list(subject))
    _change(session, request)


@identity_command(command, "disable", "Disable a user. The user can't log in, and the user's access keys stop working.")
@click.argument("name")
def disable(session: IdentitySession, name: str) -> None:
    _change(session, shapes.SetUserEnabledRequest(user_name=name, enabled=False))


@identity_command(command, "enable", "Enable a disabled user.")
@click.argument("name")
def enable(session: IdentitySession, name: str) -> None:
    _change(session, shapes.SetUserEnabledRequest(user_name=name, enabled=True))


@identity_command(
    command, "delete", "Delete a user and the user's access keys. Queues are kept, because they belong to the account."
)
@click.argument("name")
@click.option("--yes", is_flag=True, help="Confirm the deletion.")
def delete(session: IdentitySession, name: str, yes: bool) -> None:
    confirmed(yes, f"deleting {name} and its keys")
    show_warnings(session.call(shapes.DropUserRequest(user_name=name), shapes.DropResult).warnings)
    session.report({"user": name, "deleted": True}, f"{name} is gone, and its keys.")


@identity_command(command, "passwd", "Set a user's console password. This ends the user's console sessions.")
@click.argument("name")
@click.option(
    "--password-stdin", "--stdin", "is_from_input", is_flag=True, help="Read the password from standard input."
)
@click.option(
    "--remove", is_flag=True, help="Remove the password. The user can't log in, but the access keys keep working."
)
def passwd(session: IdentitySession, name: str, is_from_input: bool, remove: bool) -> None:
    if remove:
        warn_of_no_effect("with --remove", "is_from_input")
    password = "" if remove else confirmed_password(is_from_input)
    _change(session, shapes.SetPasswordRequest(user_name=name, password=password))


@identity_command(command, "role", "Change the role of a user.")
@click.argument("name")
@click.argument("role", type=_ROLES)
def change_role(session: IdentitySession, name: str, role: str) -> None:
    _change(session, shapes.SetRoleRequest(user_name=name, role=role))


@identity_command(
    command, "policy", "Show or replace a user's policy. If you give options, they describe the whole new policy."
)
@click.argument("name")
@_policy_options
@click.option(
    "--full-access", is_flag=True, help="Let the user do everything that the role allows, with every queue and topic."
)
def change_policy(
    session: IdentitySession, name: str, full_access: bool, files: tuple[BinaryIO, ...], **names: tuple[str, ...]
) -> None:
    policy = _compose(files, names)
    if policy and full_access:
        raise click.UsageError("--full-access goes with no other policy")
    if policy or full_access:
        _change(session, shapes.SetUserPolicyRequest(user_name=name, policy=policy, full_access=full_access))
        return
    (user,) = session.call(shapes.ListUsersRequest(user_name=name), shapes.ListUsersResult).users
    document = json.loads(user.policy or "null")
    unrestricted = f"{name} has no policy, so it may do all that the role {user.role} allows."
    session.report(document, json.dumps(document, indent=2) if document else unrestricted)


@identity_command(
    command,
    "can",
    "Show whether a user may perform an action, and why.\n\nRESOURCE is the name or ARN of a queue or topic, or *. "
    "The command exits with 1 if the action is not allowed. If a condition, such as one on the caller's address, "
    'may still refuse a real call, the answer is "That depends on the call", and the command exits with 0.',
)
@click.argument("name")
@click.argument("action")
@click.argument("resource")
@click.option(
    "--source-ip", default="", metavar="ADDRESS", help="Address that the call would come from, for policy conditions."
)
@click.option("--no-tls", is_flag=True, help="Assume that the call comes over plain HTTP.")
def can(session: IdentitySession, name: str, action: str, resource: str, source_ip: str, no_tls: bool) -> None:
    question = shapes.CheckAccessRequest(
        user_name=name, action=action, resource=resource, source_ip=source_ip, secure_transport=not no_tls
    )
    answer = session.call(question, shapes.CheckAccessResult)
    is_conditional = answer.allowed and shapes.LEFT_OPEN in answer.reason
    verdict = "That depends on the call" if is_conditional else "Yes" if answer.allowed else "No"
    shown = {"allowed": answer.allowed, "conditional": is_conditional, "reason": answer.reason}
    session.report(shown, f"{verdict}. {answer.reason}")
    if is_conditional and "aws:SourceIp" in answer.reason:
        show_warnings(["Give the caller's address with --source-ip to check the condition on it."])
    if not answer.allowed:
        sys.exit(1)


def _create(session: IdentitySession, request: Shape, trust: shapes.AddTrustRequest | None) -> None:
    if trust is None:
        _change(session, request)
        return
    show_warnings(session.call(request, shapes.UserResult).warnings)
    try:
        _change(session, trust)
    except CqsError:
        click.echo(f"cqs: {trust.user_name} was created without the trust; add it with `cqs user trust`", err=True)
        raise


def _change(session: IdentitySession, request: Shape) -> None:
    done = session.call(request, shapes.UserResult)
    show_warnings(done.warnings)
    shown = _describe_user(done.user)
    session.show(shown, list(shown), [cells(shown)])


def _describe_user(user: shapes.UserEntry) -> dict[str, object]:
    return {
        "user": user.user_name,
        "account": user.account,
        "role": user.role,
        "enabled": user.enabled,
        "password": user.has_password,
        "keys": [key.key_id for key in user.keys],
        "created": moment(user.created_at),
        "id": user.user_id,
        "policy": bool(user.policy),
        "issuers": sorted({one.issuer for one in user.trusts}),
    }
