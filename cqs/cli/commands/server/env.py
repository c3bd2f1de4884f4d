"""`cqs env`: prints the exports that point AWS clients to this server."""

import configparser
import os
import shlex
from collections.abc import Mapping
from contextlib import closing, suppress

import click

from cqs.cli.commands.endpoint import client_of
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.options import SettingsCommand, load_settings, with_settings
from cqs.client import CallFailed
from cqs.client.optional import optional_calls
from cqs.client.options import has_role_at
from cqs.config.settings import Unset
from cqs.model.identity import DEFAULT_ACCOUNT
from cqs.server.runtime.sockets import local_url
from cqs.util.terminal import escape_cell

_DUMMY = "any"
_REGION_VARIABLES = ("AWS_REGION", "AWS_DEFAULT_REGION")
_KEY_NEEDED = (
    "the server checks signatures: export AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY of a key from `cqs key add` or "
    "the console"
)
_VARIABLES = (
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
)
_PROFILE_KEYS = ("aws_access_key_id", "credential_process", "role_arn", "sso_account_id", "login_session")


@click.command(cls=SettingsCommand)
@with_settings
@click.option(
    "--sts",
    is_flag=True,
    help="Also send all calls for AWS STS to this server, which answers only GetCallerIdentity and "
    "AssumeRoleWithWebIdentity.",
)
@click.option(
    "--keys/--no-keys",
    default=None,
    help="--keys replaces your access keys with dummy keys. --no-keys prints no keys, for example to keep using "
    "an EC2 instance's role.",
)
def command(sts: bool, keys: bool | None, **given: object) -> None:
    """Print the environment variables that point AWS clients at this server. Apply them with `eval $(cqs env)`.

    The command reads the same settings as `cqs serve`, so give it the same --port or --config. Unless public_url is
    set, the command also calls the server, and warns if the server is unreachable or needs an access key.

    Your own keys and region are kept, whether they are in variables or in your AWS profile. If you have no keys, you
    get dummy keys, provided that the server accepts them.

    AWS CLI 2 and all current SDKs read AWS_ENDPOINT_URL_SQS and AWS_ENDPOINT_URL_SNS. AWS CLI 1 does not, and needs
    `aws --endpoint-url $AWS_ENDPOINT_URL_SQS sqs ...`.
    """
    config = load_settings(given).config
    listening, account, region = config.listening, config.behaviour.account, config.behaviour.region
    endpoint = listening.public_url or local_url(listening)
    exports = {"AWS_ENDPOINT_URL_SQS": endpoint, "AWS_ENDPOINT_URL_SNS": endpoint}
    if sts:
        exports["AWS_ENDPOINT_URL_STS"] = endpoint
    exports |= _choose_regions(region)
    is_open = config.security.auth == "open"
    if listening.public_url:
        missing = "" if is_open or _can_sign(endpoint, {**os.environ, **exports}) else _KEY_NEEDED
    else:
        is_open, missing = _examine(endpoint, {**os.environ, **exports}, is_open)
    notes = [missing]
    if region is not Unset.REGION and exports.get("AWS_REGION", _read_profile(os.environ).get("region")) != region:
        notes.append(f"your own region stays; the server's ARNs have {region}")
    if keys is None:
        keys = os.environ.get("AWS_SECRET_ACCESS_KEY") == _DUMMY or not _has_credentials(os.environ)
        if is_open and not keys:
            notes.append("your own AWS keys stay, so a client that ignores AWS_ENDPOINT_URL_SQS reaches AWS")
            if account != DEFAULT_ACCOUNT:
                notes.append(f"they select the server's own account; if that is not {account}, add --keys")
    elif keys and not is_open:
        warn_of_no_effect("on a server that checks signatures", "keys")
    if is_open and keys:
        # A key that is no account id selects the server's own account, whichever that is.
        exports |= {
            "AWS_ACCESS_KEY_ID": _DUMMY if account == DEFAULT_ACCOUNT else account,
            "AWS_SECRET_ACCESS_KEY": _DUMMY,
        }
    for name, value in exports.items():
        click.echo(f"export {name}={shlex.quote(value)}")
    for note in filter(None, notes):
        click.echo(f"cqs: {escape_cell(note)}", err=True)


def _choose_regions(default: str) -> dict[str, str]:
    """Returns variables that give each client a region, and change none that a client has. SDKs differ in which of the
    two they read."""
    own = {name: os.environ[name] for name in _REGION_VARIABLES if os.environ.get(name)}
    if _read_profile(os.environ).get("region"):
        return own
    return dict.fromkeys(_REGION_VARIABLES, next(iter(own.values()), default)) | own


def _examine(endpoint: str, environ: Mapping[str, str], is_open: bool) -> tuple[bool, str]:
    """Returns whether the server accepts any key (`is_open` if it does not say), and what a client lacks, if
    anything."""
    failure = _try(endpoint, {"AWS_CA_BUNDLE": environ.get("AWS_CA_BUNDLE", "")})
    if failure is None:
        return True, ""
    if isinstance(failure.__cause__, ConnectionRefusedError):
        return is_open, f"no server at {endpoint} yet; if one runs, give `cqs env` the --port or --config that it got"
    if failure.code != "MissingAuthenticationToken":
        return is_open, str(failure)
    if not _can_sign(endpoint, environ):
        return False, _KEY_NEEDED
    failure = _try(endpoint, environ)
    return False, "" if failure is None else f"{_KEY_NEEDED} ({failure})"


def _can_sign(endpoint: str, environ: Mapping[str, str]) -> bool:
    return bool(environ.get("AWS_ACCESS_KEY_ID")) or has_role_at(endpoint, environ)


def _try(endpoint: str, environ: Mapping[str, str]) -> CallFailed | None:
    with closing(client_of(endpoint, environ)) as client, optional_calls():
        try:
            client.call("ListQueues", MaxResults=1)
        except CallFailed as error:
            return error
    return None


def _has_credentials(environ: Mapping[str, str]) -> bool:
    """Tells whether the variables or the current profile give an SDK credentials. An instance's role is not seen."""
    return any(map(environ.get, _VARIABLES)) or any(map(_read_profile(environ).get, _PROFILE_KEYS))


def _read_profile(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the current profile, as far as its two files can be read."""
    name = environ.get("AWS_PROFILE") or environ.get("AWS_DEFAULT_PROFILE") or "default"
    profile: dict[str, str] = {}
    for variable, default in ("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials"):
        parser = configparser.RawConfigParser(strict=False)
        with suppress(configparser.Error, UnicodeError):
            parser.read(os.path.expanduser(environ.get(variable) or f"~/.aws/{default}"), "utf-8-sig")
        for section in parser.sections():
            if section.removeprefix("profile ").strip(" \"'") == name:
                profile |= parser[section]
    return profile
