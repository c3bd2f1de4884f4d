"""The `cqs` command. Subcommands are in `cqs.cli.commands`, one file each. Only the one that runs is imported, so that
`cqs --version` and shell completion respond at once.

Exit codes: 0 success, 1 failure, 2 wrong usage or setting, 3 no such queue, topic or message, 130 interrupted. Errors
are one line on standard error.
"""

import errno
import os
import sys
from importlib import import_module

import click

from cqs import __version__
from cqs.cli.commands.group import ALIASES
from cqs.errors import ConfigError, CqsError
from cqs.util.interrupt import INTERRUPTED, loading
from cqs.util.terminal import escape_text

SECTIONS = {
    "Server": {
        "serve": ("server.serve", "Run the server."),
        "env": ("server.env", "Print the environment variables that point AWS clients at CQS."),
        "config": ("server.config", "Show every setting, its value and where it came from."),
        "doctor": ("server.doctor", "Check a configuration, this machine and the servers in use."),
        "backup": ("server.backup", "Back up a server's SQLite database to a file."),
        "restore": ("server.restore", "Restore a server's SQLite database from a backup."),
        "unpack": ("server.unpack", "Write the manual, alert rules and deployment files to a folder."),
    },
    "Queues and messages": {
        "ls": ("queues.ls", "List queues."),
        "create": ("queues.create", "Create a queue."),
        "set": ("queues.set", "Show or change the attributes and tags of a queue."),
        "send": ("messages.send", "Send messages, from arguments or standard input."),
        "receive": ("messages.receive", "Receive messages."),
        "peek": ("messages.peek", "Show messages without receiving them."),
        "delete": ("queues.delete", "Delete received messages, or a queue."),
        "consumers": ("queues.consumers", "Show who polls a queue, and what each receives and deletes."),
        "pause": ("queues.pause", "Stop a queue from delivering messages."),
        "resume": ("queues.resume", "Let a paused queue deliver again."),
        "purge": ("queues.purge", "Delete all messages of a queue."),
        "redrive": ("messages.redrive", "Move messages out of a dead-letter queue."),
        "resend": ("messages.resend", "Send copies of messages, to the same or another queue."),
        "change": ("messages.change", "Delete, reveal, hide or hasten messages by id."),
        "damaged": ("messages.damaged", "List and delete damaged messages."),
    },
    "Topics": {
        "topic": ("topics.topic", "Create topics, subscribe queues to them, and publish."),
    },
    "Jobs and functions": {
        "work": ("pools.work", "Run the background jobs of a Python app."),
        "workers": ("pools.workers", "Show the workers of a pool, and the jobs that they run."),
        "tenants": ("pools.tenants", "List the tenants or zones of a pool, or set a tenant's limits."),
        "trigger": ("messages.trigger", "Call a function with the messages of a queue, as Lambda does."),
    },
    "Users and keys": {
        "user": ("identity.user", "Create and change users."),
        "key": ("identity.key", "Create and change access keys."),
    },
    "Monitoring and audit": {
        "stats": ("server.stats", "Show statistics of a server or a queue."),
        "metrics": ("server.metrics", "List all metrics."),
        "journal": ("server.journal", "List, follow and prune the event journal."),
        "audit": ("server.audit", "Find lost, repeated and reordered messages with Spark."),
    },
    "Cluster": {
        "schema": ("cluster.schema", "Create the tables in Cassandra."),
        "redis": ("cluster.redis", "List, add and remove the Redis servers of a cluster."),
        "shards": ("queues.shards", "Show the shards of a queue, their load, and scaling decisions."),
        "drain": ("cluster.drain", "Take a node out of service before you stop it."),
    },
    "Moving data": {
        "export": ("transfer.export", "Export queues, topics and messages to a file."),
        "import": ("transfer.import_", "Import queues, topics and messages from an export file."),
        "migrate": ("transfer.migrate", "Move queues and messages from another SQS server to CQS."),
        "move-tenant": ("transfer.move_tenant", "Move a tenant to another pool or server."),
    },
}
"""Under each heading of the help: its commands, with their module in `cqs.cli.commands` and their line of help."""
_COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}


class _Lazy(click.Group):
    """A group that imports each command only when it is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _COMMANDS:
            cmd_name = ALIASES.get(cmd_name, cmd_name)
        if cmd_name not in _COMMANDS:
            return None
        with loading():
            module, _ = _COMMANDS[cmd_name]
            command = import_module(f"cqs.cli.commands.{module}").command
        assert isinstance(command, click.Command)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, _COMMANDS))
        for title, commands in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), summary) for name, (_, summary) in commands.items()])


@click.group(cls=_Lazy, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
@click.version_option(__version__, "--version", message="cqs %(version)s")
def cli() -> None:
    """CQS, a durable queue server compatible with Amazon SQS.

    Start with `cqs serve`. `cqs COMMAND --help` describes a command. `cqs unpack FOLDER` writes the manual to a folder.
    In help and error messages, a path that begins with docs/ is a page of that manual.
    """


def main() -> None:
    """Runs the command and exits. Raises KeyboardInterrupt for a Ctrl-C before the command begins or after its end."""
    _ensure_standard_streams()
    try:
        sys.exit(cli.main(prog_name="cqs", standalone_mode=False) or 0)
    except click.ClickException as error:
        error.show()
        sys.exit(error.exit_code)
    except click.Abort:
        sys.exit(INTERRUPTED)
    except ConfigError as error:
        _fail(str(error), 2)
    except CqsError as error:
        _fail(str(error), 1)
    except OSError as error:
        if error.filename is None and error.errno != errno.ENOSPC:
            raise
        _fail(f"{error.filename or 'output'}: {error.strerror}", 1)


def _ensure_standard_streams() -> None:
    """Opens missing standard streams on /dev/null. Otherwise files opened later would get their descriptors."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        try:
            os.fstat(number)
        except OSError:
            os.set_inheritable(os.open(os.devnull, os.O_RDWR), True)  # gets the lowest number, which is this one
        if getattr(sys, name) is None:
            setattr(sys, name, os.fdopen(number, "w" if number else "r", closefd=False))


def _fail(text: str, code: int) -> None:
    try:
        sys.stdout.flush()
    except OSError:  # otherwise Python 3.14 tries it again at its end, prints a traceback and returns 120
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    click.echo(f"cqs: {escape_text(text)}", err=True)
    sys.exit(code)
