"""`cqs doctor`: reports what is wrong with a configuration, its servers and this machine, and what to do about it."""

import asyncio
import json
import os
import re
import sys

import click

from cqs.cli.commands.options import SettingsCommand, load_settings, with_settings
from cqs.util.finding import Finding, as_json, as_text, is_well
from cqs.util.interrupt import loading
from cqs.util.terminal import escape_text


@click.command(cls=SettingsCommand)
@with_settings
@click.option("-o", "--output", "form", type=click.Choice(["text", "json"]), default="text", help="Output format.")
@click.option(
    "--endpoint",
    metavar="URL",
    help="Test a client's calls through this URL, instead of checking settings. Give several as URL,URL.",
)
@click.option("--queue-prefix", metavar="NAME", help="With --endpoint: prefix for the name of the test queue.")
@click.option(
    "--token-file", metavar="FILE", help="OpenID Connect token to check. Default: AWS_WEB_IDENTITY_TOKEN_FILE."
)
@click.option(
    "--role-arn", metavar="ARN", help="Role that the token should get. Default: AWS_ROLE_ARN, or else any role."
)
def command(
    form: str,
    endpoint: str | None,
    queue_prefix: str | None,
    token_file: str | None,
    role_arn: str | None,
    **given: object,
) -> None:
    """Check a configuration, this machine, and the servers that the configuration names. No data is changed.

    The command takes the flags of `cqs serve`. It checks whether a server with these settings would start (address,
    workers, users, declared queues), and whether each subscription could deliver. On this machine, it checks the
    open-file limit, data directory, journal, disk and certificate.

    For each Redis server, it checks the password, version, role, persistence, eviction, memory and clock. For
    Cassandra, it checks the schema, replication, commit log, data centre, clocks and last repair. To test journal_url,
    it writes the empty file .write-check there. It also checks whether a server takes calls at public_url.

    It gets the keys of each issuer in oidc_issuers, and lists the trusts in other issuers. Given a token, it says which
    roles the token gets, or why a server with these settings would refuse it. The token is never printed.

    With --endpoint, the command takes no settings and acts as a client, using the access key in the AWS_* variables. On
    a test queue of its own, it sends, receives and deletes a small and a large message, and waits for a long poll of 20
    seconds.

    The exit code is 1 if there are errors. It is 0 if there are only warnings, such as that nothing listens on the
    port.
    """
    if endpoint is None and queue_prefix is not None:
        raise click.UsageError("--queue-prefix needs --endpoint")
    if endpoint is not None and any(value not in (None, ()) for value in given.values()):
        raise click.UsageError("--endpoint takes no settings; check those in a run without it")
    if endpoint is None:
        findings = _examine_settings(given, token_file, role_arn)
    elif token_file is None and role_arn is None:
        findings = _try_endpoints(endpoint, queue_prefix or "")
    else:
        raise click.UsageError("--token-file and --role-arn need the server's settings, and not --endpoint")
    click.echo(json.dumps(as_json(findings), indent=2) if form == "json" else escape_text(as_text(findings)))
    sys.exit(0 if is_well(findings) else 1)


def _examine_settings(given: dict[str, object], token_file: str | None, role_arn: str | None) -> list[Finding]:
    is_implied = token_file is None and role_arn is None
    file = os.environ.get("AWS_WEB_IDENTITY_TOKEN_FILE", "") if token_file is None else token_file
    arn = os.environ.get("AWS_ROLE_ARN", "") if role_arn is None else role_arn
    if not (file or is_implied):
        raise click.UsageError("name the file of a token with --token-file")
    loaded = load_settings(given)
    with loading():
        from cqs.cli.doctor.examine import examine
        from cqs.cli.doctor.issuer_checks import Presented
        from cqs.util.clock import SystemClock

    return asyncio.run(examine(loaded, SystemClock(), Presented(file, arn, is_implied) if file else None))


def _try_endpoints(endpoint: str, prefix: str) -> list[Finding]:
    with loading():
        from cqs.cli.commands.endpoint import client_of
        from cqs.cli.doctor.endpoint_checks import check_endpoint
        from cqs.client.options import split_endpoints

    if not re.fullmatch(r"[A-Za-z0-9_-]{0,52}", prefix):
        raise click.UsageError("--queue-prefix takes up to 52 letters, digits, hyphens and underscores")
    if not all(urls := split_endpoints(endpoint)):
        raise click.UsageError("--endpoint needs a URL")
    findings = []
    for client in [client_of(url) for url in urls]:
        with client:
            findings += check_endpoint(client, prefix)
    return findings
