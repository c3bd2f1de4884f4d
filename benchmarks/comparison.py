"""The rows in which a run's servers are compared with one of them."""

from benchmarks.chart import NAMES
from benchmarks.figures import DEFAULT_AGAINST, Cell, cells, format_number, leading_metric
from benchmarks.peers import PEERS
from benchmarks.results import Run
from benchmarks.scenarios import SCENARIOS
from benchmarks.table import Row

ON_DISK = "elasticmq-h2"
"""Takes the place of DEFAULT_AGAINST for the servers that store messages on disk."""


def list_rows(run: Run, against: str = DEFAULT_AGAINST) -> list[Row]:
    """Returns a row for each scenario, with each server's figure and its ratio to `against`. If the run has ElasticMQ
    on disk too, like is compared with like."""
    has_both = against == DEFAULT_AGAINST and ON_DISK in run.servers
    references = {name: ON_DISK if has_both and PEERS[name].is_durable else against for name in run.servers}
    found = {(cell.scenario, cell.server, one): cell for one in references.values() for cell in cells([run], one)}
    rows: list[Row] = []
    for scenario, first in {cell.scenario: cell for cell in found.values()}.items():
        metric = leading_metric(first)
        title = SCENARIOS[scenario].title if scenario in SCENARIOS else first.title
        row: Row = {"load": title if metric.more_is_better else f"{title}: {metric.name} in {metric.unit}"}
        for server in sorted(run.servers, key=lambda name: (references[name] == against, name != references[name])):
            name, cell = NAMES.get(server, server), found.get((scenario, server, references[server]))
            figure, ratio = (_format_figure(cell), _format_ratio(cell)) if cell else ("", "")
            row[name] = f"{figure} ({ratio})" if ratio and server != references[server] else figure
        rows.append(row)
    return rows


def _mark_ratio(ratio: float, *, more_is_better: bool) -> str:
    """Formats the ratio, in bold if the dividend did worse."""
    is_worse = round(ratio, 2) < 1 if more_is_better else round(ratio, 2) > 1
    return f"**{ratio:.2f}**" if is_worse else f"{ratio:.2f}"


def _format_figure(cell: Cell) -> str:
    errors = sum(sample.load.errors for sample in cell.samples)
    return format_number(cell.figure(leading_metric(cell)).median) + (f", {errors} errors" if errors else "")


def _format_ratio(cell: Cell) -> str:
    metric = leading_metric(cell)
    ratio = cell.figure(metric).ratio
    return "" if ratio is None else _mark_ratio(ratio, more_is_better=metric.more_is_better)
