"""`cqs serve`: runs the server in the foreground until SIGTERM or Ctrl-C."""

import sys
from contextlib import ExitStack

import click

from cqs.cli.commands.options import ServeCommand, load_settings, with_settings
from cqs.config import Config
from cqs.util.imports import importing_server
from cqs.util.interrupt import loading


@click.command(cls=ServeCommand)
@with_settings
def command(**given: object) -> None:
    """Run the server until SIGTERM or Ctrl-C.

    The server speaks the JSON and Query protocols of Amazon SQS on one port, and needs no other service. A send or
    delete is on disk before it is acknowledged. By default, any credentials are accepted (see --auth). A twelve-digit
    access key is then used as the account id. GET /health reports whether the process is alive, and GET /ready reports
    whether it can serve requests.

    Flags override CQS_* environment variables, the variables override the TOML file, and the file overrides the
    defaults. `cqs config` shows the result.

    On SIGTERM, the server answers waiting polls, finishes the requests in progress and exits with 0. A second SIGTERM
    ends the server at once. SIGHUP reloads --tls-cert and --users-file. If neither is set, SIGHUP stops the server.

    \b
    Examples:
      cqs serve                                    durable, on localhost:9324
      cqs serve --testing --port 0                 for tests: a free port, nothing stored, reset over HTTP
      cqs serve --data-dir /var/lib/cqs --config /etc/cqs.toml
      cqs serve --queues orders,payments.fifo      with these queues
      cqs serve --config template.yaml             the queues and topics of a CloudFormation template
      cqs serve --config elasticmq.conf            or goaws.yaml: the queues and port of that server
      CQS_PORT=9400 CQS_LOG_LEVEL=debug cqs serve  every flag is also an environment variable
      cqs serve --host 0.0.0.0 --auth signed       for other machines; first `cqs user add`, `cqs key add`

    \b
    Then, in another terminal:
      eval $(cqs env)
      aws sqs create-queue --queue-name orders     (AWS CLI 1: aws --endpoint-url $AWS_ENDPOINT_URL_SQS sqs ...)
    """
    loaded = load_settings(given)
    with ExitStack() as stack:
        with loading(), importing_server():
            if _needs_writer(loaded.config):
                from cqs.util.child_process import starting_ahead

                stack.enter_context(starting_ahead("cqs.store.sqlite.writing"))
            if loaded.config.storage.is_testing:
                from cqs.testing.resettable import run
            else:
                from cqs.server.main import run

        sys.exit(run(loaded))


def _needs_writer(config: Config) -> bool:
    """Returns whether this process will start the one that writes to SQLite."""
    backends = config.backends
    is_sqlite = not (config.storage.is_in_memory or backends.cassandra or backends.postgres)
    return is_sqlite and backends.sqlite_writer == "process" and config.clustering.workers == 1
