"""`cqs trigger`: calls functions with the messages of queues, as AWS Lambda does, until SIGTERM or Ctrl-C."""

import asyncio
import sys
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Any, cast

import click
import structlog
from click.core import ParameterSource

from cqs.cli.commands.endpoint import endpoint_of
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import Seconds, pairs
from cqs.cli.commands.server_command import NOT_FOUND
from cqs.client import CallFailed
from cqs.config.cloudformation.template import parse_parameters
from cqs.config.settings import settings
from cqs.consumer.consumer import GRACE_S
from cqs.consumer.log import set_up_structlog
from cqs.errors import CqsError
from cqs.server.runtime.signals import Shutdown
from cqs.trigger import Mapping, read_template
from cqs.trigger.mapping import BATCH_SIZE, CONCURRENCY, TIMEOUT_S
from cqs.trigger.running import run
from cqs.util.plural import counted
from cqs.util.terminal import escape_text


@click.command(context_settings={"show_default": True})
@click.argument("queue", required=False)
@click.argument("function", required=False)
@click.option("--batch-size", default=BATCH_SIZE, help="Maximum number of messages in one call.")
@click.option(
    "--window",
    type=Seconds(),
    default=0,
    help="How long to collect messages for one call. With --until-idle, the command does not wait.",
)
@click.option("-c", "--concurrency", default=CONCURRENCY, help="Number of calls that run at the same time.")
@click.option("--timeout", type=Seconds(), default=TIMEOUT_S, help="How long a call may take.")
@click.option(
    "--report-batch-item-failures",
    is_flag=True,
    help="Keep the messages that the function lists in its response's batchItemFailures.",
)
@click.option(
    "--filter",
    "filters",
    multiple=True,
    metavar="JSON",
    help="A filter pattern; may be repeated. Messages that match no filter are deleted.",
)
@click.option("--template", metavar="FILE", help="Run the event source mappings of a CloudFormation template.")
@click.option(
    "--template-parameters",
    "parameters",
    multiple=True,
    metavar="LIST",
    help="Parameters of the template, such as Stage=prod,Retries=5.",
)
@click.option("--lambda-endpoint", metavar="URL", help="Call the template's functions through this Invoke API.")
@click.option(
    "--function",
    "functions",
    multiple=True,
    metavar="NAME=FUNCTION",
    help="Call FUNCTION in place of the template's function NAME.",
)
@click.option("--region", help="The server's region, for use in the template. [default: AWS_REGION, or us-east-1]")
@click.option("--account", help="The server's account id, for use in the template. [default: 000000000000]")
@click.option("--endpoint", metavar="URL", help="URL of the server. For a pair, give both as URL,URL.")
@click.option(
    "--grace",
    type=Seconds(click.IntRange(min=0)),
    default=GRACE_S,
    help="How long running calls may continue after SIGTERM.",
)
@click.option(
    "--until-idle",
    is_flag=True,
    help="Try each visible message once, then exit. The exit code is 1 unless all messages succeed.",
)
def command(
    template: str | None,
    parameters: Sequence[str],
    lambda_endpoint: str | None,
    functions: Sequence[str],
    region: str | None,
    account: str | None,
    endpoint: str | None,
    grace: int,
    until_idle: bool,
    **mapping: Any,
) -> None:
    """Call FUNCTION with the messages of QUEUE, as AWS Lambda does.

    FUNCTION is either a URL or a Python handler, such as app:handler, that is imported from the current directory. A
    message is deleted once its call has succeeded.

    After SIGTERM or Ctrl-C, running calls may finish within the grace period. A second signal ends the command at once.
    """
    set_up_structlog()
    endpoint = endpoint_of(endpoint)
    if template is not None:
        _refuse(mapping, "can't be combined with --template, which describes the mappings")
        mappings = read_template(
            template,
            parameters=_read_parameters(parameters),
            functions={**pairs("--function", functions)},
            lambda_endpoint=lambda_endpoint,
            endpoint=endpoint,
            region=region,
            account=account,
        )
        if lambda_endpoint and not any(str(one.function).startswith(lambda_endpoint.rstrip("/")) for one in mappings):
            warn_of_no_effect("when --function names every function", "lambda_endpoint")
    elif mapping["function"] is None:
        raise click.UsageError("give QUEUE and FUNCTION, or --template")
    else:
        _refuse(("parameters", "lambda_endpoint", "functions", "region", "account"), "needs --template")
        mappings = [Mapping(**mapping)]
        if mapping["window"] and mapping["batch_size"] == 1:
            warn_of_no_effect("with --batch-size 1", "window")

    async def run_until_signal() -> Counter[str]:
        stopping = Shutdown().requested
        outcomes = await run(mappings, endpoint, stopping, grace, until_idle=until_idle)
        if until_idle and stopping.is_set():
            raise CqsError("stopped before the queues were idle")
        return outcomes

    try:
        outcomes = asyncio.run(run_until_signal())
    except CallFailed as error:
        if not error.is_not_found:
            raise
        click.echo(f"cqs: {escape_text(str(error))}", err=True)
        sys.exit(NOT_FOUND)
    structlog.get_logger("cqs.trigger").info("trigger_stopped", **outcomes)
    problems = []
    if left := outcomes["failed"] + outcomes["given_back"]:
        problems.append(f"{counted(left, 'message')} did not succeed")
    if lost := outcomes["lost"]:
        problems.append(f"{counted(lost, 'message')} may be delivered again after a lost lease")
    if until_idle and problems:
        raise CqsError(", and ".join(problems))


def _read_parameters(given: Sequence[str]) -> dict[str, str]:
    """Parses --template-parameters as `cqs serve` does."""
    (setting,) = (one for one in settings() if one.name == "template_parameters")
    try:
        return parse_parameters(cast("Sequence[str]", setting.kind.read(",".join(given))))
    except ValueError as error:
        raise click.UsageError(f"{setting.flag}: expected {setting.kind.expects}") from error


def _refuse(names: Collection[str], reason: str) -> None:
    context = click.get_current_context()
    for parameter in context.command.params:
        if parameter.name in names and context.get_parameter_source(parameter.name) is not ParameterSource.DEFAULT:
            raise click.UsageError(f"{parameter.get_error_hint(context)} {reason}")
