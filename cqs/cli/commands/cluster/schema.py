"""`cqs schema`: manages the tables of a Cassandra cluster. An operator creates them once; servers only check them."""

import asyncio
from dataclasses import replace

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.options import load_settings, with_config
from cqs.config import Config
from cqs.errors import ConfigError
from cqs.util.net import parse_hosts

_HERE = ("127.0.0.1",)


@click.group()
def command() -> None:
    """Create, update or show the Cassandra tables of a cluster."""


@command.command()
@with_config
@click.option(
    "--cassandra",
    "hosts",
    metavar="HOST[:PORT]",
    multiple=True,
    help="A Cassandra node; may be repeated. [default: from the settings, or else 127.0.0.1]",
)
@click.option("--keyspace", help="Keyspace of the tables. [default: from the settings]")
@click.option(
    "--replicas",
    metavar="DC=N",
    multiple=True,
    help="Number of replicas in a data centre, such as dc1=3. [default: three in each data centre, or one per "
    "node if it has fewer nodes]",
)
@click.option("--cassandra-user", "user", help="Cassandra user who may create tables. [default: from the settings]")
@click.option(
    "--cassandra-password-file", "password_file", metavar="FILE", help="File that contains the Cassandra password."
)
def apply(
    config_path: str | None,
    hosts: tuple[str, ...],
    keyspace: str | None,
    replicas: tuple[str, ...],
    user: str | None,
    password_file: str | None,
) -> None:
    """Create or update the keyspace and its tables. Missing tables are created, and the tables of an earlier version
    are updated.

    Run this command once per cluster, from one machine. Run it again before an upgrade, and after you change the
    keyspace's replication. If the schema is up to date, nothing changes.

    The command reads the same settings as `cqs serve`, such as CQS_CASSANDRA, CQS_CASSANDRA_KEYSPACE and
    CQS_CASSANDRA_PASSWORD_FILE. Like a server, it refuses a Cassandra cluster whose commitlog_sync is periodic, unless
    accept_data_loss is set.
    """
    from cqs.server.runtime.backends import find_backend

    names, port = _parse_hosts(hosts)
    config = load_settings(
        {
            "config_path": config_path,
            "cassandra": names,
            "cassandra_port": port,
            "cassandra_keyspace": keyspace,
            "cassandra_user": user,
            "cassandra_password_file": password_file,
        }
    ).config
    copies = _parse_replicas(replicas)
    wanted = replace(config.backends, cassandra=config.backends.cassandra or _HERE)
    find_backend(Config(backends=wanted))  # Says what to install.
    from cqs.store.cassandra import schema
    from cqs.store.cassandra.backend import build_options

    options = build_options(wanted, accepts_data_loss=config.storage.accept_data_loss)
    options = replace(options, datacenter="", is_each=False)
    done = asyncio.run(schema.apply(options, copies))
    version = asyncio.run(schema.read_version(options))
    found = asyncio.run(schema.read_copies(options))
    told = ", ".join(f"{name}={count}" for name, count in sorted(found.items()))
    click.echo(f"Keyspace {options.keyspace} at {options.place}: copies {told}, data format {version}, schema {done}.")
    if copies and found != copies:
        advice = "change that by ALTER KEYSPACE, cqs schema apply and nodetool repair --full"
        warn_of_no_effect(f"on an existing keyspace, which has {told}; {advice}", "replicas")


@command.command()
def show() -> None:
    """Print the schema as CQL statements, with the purpose of each table."""
    from importlib import resources

    click.echo(resources.files("cqs.store").joinpath("cassandra", "schema.cql").read_text(), nl=False)


def _parse_hosts(texts: tuple[str, ...]) -> tuple[tuple[str, ...], int | None]:
    """Returns the hosts, and their port if one is given."""
    if not texts:
        return (), None
    try:
        return parse_hosts(",".join(texts))
    except ValueError as error:
        raise ConfigError(f"--cassandra: {error}") from error


def _parse_replicas(texts: tuple[str, ...]) -> dict[str, int]:
    replicas: dict[str, int] = {}
    for text in texts:
        datacenter, _, count = text.partition("=")
        if not datacenter or not count.isdigit() or not 1 <= int(count) <= 9:
            raise ConfigError(f"--replicas: {text!r} is not DC=N with N from 1 to 9")
        replicas[datacenter] = int(count)
    return replicas
