"""`cqs metrics`: lists every metric of a server."""

import click

from cqs.telemetry.metrics import reference


@click.command()
@click.option("-o", "--format", "form", type=click.Choice(["text", "markdown"]), default="text",
              help="Output format. markdown prints the page docs/reference/metrics.md.")  # fmt: skip
def command(form: str) -> None:
    """List all metrics of /metrics and /jmx."""
    click.echo(reference.as_markdown() if form == "markdown" else reference.as_text(), nl=False)
