"""`cqs audit`: hands over to the Spark jobs, which the server's package never imports."""

import os
import subprocess
import sys

import click

_JOBS = {
    "batch": "Audit journals once, and write a report.",
    "stream": "Audit journals continuously.",
    "replay": "Load-test a server with a workload or recorded traffic, and audit the run.",
    "bundle": "Write the files that spark-submit needs, and print its command line.",
}


@click.group()
def command() -> None:
    """Find lost, repeated and reordered messages with Spark.

    An audit reads the journal that `cqs serve --journal full` writes. It needs Java and the optional dependency
    `spark`.

    The exit code gives the verdict: 0 means proven, 1 means violated, and 3 means unproven. The code 2 means that the
    audit could not run. docs/reference/audit.md explains the verdicts.
    """


def _add_job(name: str, summary: str) -> None:
    """Adds a subcommand that replaces this process with the Spark job of the same name."""

    @command.command(name, help=summary, add_help_option=False, context_settings={"ignore_unknown_options": True})
    @click.argument("words", nargs=-1, type=click.UNPROCESSED)
    def run(words: tuple[str, ...]) -> None:
        job = [sys.executable, "-P", "-m", "spark_jobs.cli", name]
        if not {"-h", "--help"}.intersection(words):
            os.execv(sys.executable, [*job, *words])
        shown = subprocess.run([*job, "--help"], capture_output=True, text=True, check=False)
        click.echo(shown.stdout or f"{summary}\n{shown.stderr}", nl=False)  # Without Spark, it says what to install.


for _name, _summary in _JOBS.items():
    _add_job(_name, _summary)
