"""`cqs key`: manages the access keys that sign requests."""

import click

from cqs.cli.commands.group import AliasedGroup
from cqs.cli.commands.identity.identity_command import (
    WHERE,
    IdentitySession,
    cells,
    identity_command,
    moment,
    show_warnings,
)
from cqs.cli.commands.parameters import read_secret
from cqs.cli.commands.server_command import confirmed
from cqs.shapes import identities as shapes
from cqs.util.plural import counted

_TITLES = ("key id", "user", "account", "enabled", "created", "last used")


@click.group(cls=AliasedGroup, help=f"Manage the access keys with which users sign requests.\n\n{WHERE}")
def command() -> None:
    pass


@identity_command(command, "add", "Create an access key. Its secret is shown only once.")
@click.argument("user")
@click.option("--id", "key_id", default="", help="Id of the new key. [default: random]")
@click.option(
    "--secret-stdin", "is_from_input", is_flag=True, help="Read the secret from standard input. [default: random]"
)
def add(session: IdentitySession, user: str, key_id: str, is_from_input: bool) -> None:
    """Standard output holds two lines for an environment file, and nothing else."""
    secret = read_secret() if is_from_input else ""
    if is_from_input and not secret:
        raise click.UsageError("--secret-stdin: there is no secret on standard input")
    new = session.call(shapes.AddKeyRequest(user_name=user, key_id=key_id, secret=secret), shapes.AddKeyResult)
    show_warnings(new.warnings)
    value = {"key_id": new.key_id, "secret": new.secret, "user": user, "account": new.user.account}
    session.report(value, f"AWS_ACCESS_KEY_ID={new.key_id}\nAWS_SECRET_ACCESS_KEY={new.secret}")
    if not session.is_json:
        click.echo(f"A key of {user}, account {new.user.account}. The secret is not shown again.", err=True)


@identity_command(command, "list", "List the access keys of all users, or of one USER.")
@click.argument("user", default="")
def list_keys(session: IdentitySession, user: str) -> None:
    _show(session, session.call(shapes.ListUsersRequest(user_name=user), shapes.ListUsersResult).users)


@identity_command(command, "disable", "Disable an access key. You can enable it again later.")
@click.argument("key_id")
def disable(session: IdentitySession, key_id: str) -> None:
    _set_enabled(session, key_id, False)


@identity_command(command, "enable", "Enable a disabled key.")
@click.argument("key_id")
def enable(session: IdentitySession, key_id: str) -> None:
    _set_enabled(session, key_id, True)


@identity_command(command, "delete", "Delete a key permanently.")
@click.argument("key_id")
@click.option("--yes", is_flag=True, help="Confirm the deletion.")
def delete(session: IdentitySession, key_id: str, yes: bool) -> None:
    confirmed(yes, f"deleting {key_id}")
    show_warnings(session.call(shapes.DropKeyRequest(key_id=key_id), shapes.DropResult).warnings)
    session.report({"key_id": key_id, "deleted": True}, f"{key_id} is gone.")


@identity_command(
    command,
    "reseal",
    "Encrypt all secrets again with the first key in the setting master_key. You can then remove the older keys.",
)
def reseal(session: IdentitySession) -> None:
    done = session.call(shapes.ResealKeysRequest(), shapes.ResealKeysResult)
    found, parts = {"resealed": done.resealed}, [f"{done.resealed} of {counted(done.total, 'access key')}"]
    if done.data_keys:
        found["data_keys"] = done.data_keys
        parts.append(f"{counted(done.data_keys, 'data key')} of messages")
    if done.sealing_keys:
        found["sealing_keys"] = done.sealing_keys
        parts.append(f"{counted(done.sealing_keys, 'sealing key')} of the server's own secrets")
    session.report(found, f"Encrypted again: {', '.join(parts)}.")


def _set_enabled(session: IdentitySession, key_id: str, is_enabled: bool) -> None:
    done = session.call(shapes.SetKeyEnabledRequest(key_id=key_id, enabled=is_enabled), shapes.UserResult)
    show_warnings(done.warnings)
    _show(session, [done.user], key_id)


def _show(session: IdentitySession, users: list[shapes.UserEntry], only: str = "") -> None:
    keys = {key.key_id: (key, user) for user in users for key in user.keys if only in ("", key.key_id)}
    shown = [
        {
            "key_id": key_id,
            "user": user.user_name,
            "account": user.account,
            "enabled": key.enabled,
            "created": moment(key.created_at),
            "last_used": None if key.last_used_at is None else moment(key.last_used_at),
        }
        for key_id, (key, user) in sorted(keys.items())
    ]
    session.show(shown, _TITLES, map(cells, shown))
