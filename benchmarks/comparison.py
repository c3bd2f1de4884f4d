"""The rows in which a run's servers are compared with one of them."""

from itertools import groupby

from benchmarks.chart import NAMES
from benchmarks.figures import DEFAULT_AGAINST, Cell, cells, format_number, leading_metric
from benchmarks.results import Run
from benchmarks.scenarios import SCENARIOS
from benchmarks.table import Row


def list_rows(run: Run, against: str = DEFAULT_AGAINST) -> list[Row]:
    """Returns a row for each scenario, with each server's figure and its ratio to `against`."""
    rows: list[Row] = []
    for scenario, group in groupby(cells([run], against), key=lambda cell: cell.scenario):
        found = {cell.server: cell for cell in group}
        first = next(iter(found.values()))
        metric = leading_metric(first)
        title = SCENARIOS[scenario].title if scenario in SCENARIOS else first.title
        row: Row = {"load": title if metric.more_is_better else f"{title}: {metric.name} in {metric.unit}"}
        for server in sorted(run.servers, key=lambda name: name != against):
            name, cell = NAMES.get(server, server), found.get(server)
            figure, ratio = (_format_figure(cell), _format_ratio(cell)) if cell else ("", "")
            row[name] = f"{figure} ({ratio})" if ratio and server != against else figure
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
