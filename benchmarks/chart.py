"""The chart of the benchmarks page, as SVG: a group of bars for each scenario, a bar for each server."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape
from itertools import groupby

from benchmarks.figures import Cell, cells, format_number, leading_metric
from benchmarks.results import Run
from benchmarks.scenarios import SCENARIOS

_WIDTH, _MARGIN, _LINE = 720, 16, 19
_BAR_LEFT, _BAR_WIDTH = 240, 460
_NAMES = {
    "cqs": "CQS, on disk",
    "elasticmq": "ElasticMQ, in memory",
    "elasticmq-h2": "ElasticMQ, on disk",
    "goaws": "goaws, in memory",
}
_LEGEND = "Bars are medians; lines span the lowest to the highest round. Each group has its own scale, from zero."


def render(run: Run) -> str:
    """Returns the chart. It has its own background, so that it is legible on light and dark pages."""
    parts: list[str] = []
    y = _MARGIN + 12
    for _, found in groupby(cells([run]), key=lambda cell: cell.scenario):
        group = sorted(found, key=lambda cell: cell.server)
        parts += _draw_group(group, y)
        y += (len(group) + 1) * _LINE + _MARGIN
    height = y + _MARGIN
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" viewBox="0 0 {_WIDTH} {height}"',
            ' style="font:13px sans-serif" fill="#1f2328">',
            f'<rect width="{_WIDTH}" height="{height}" rx="6" fill="#fff"/>',
            *parts,
            f'<text x="{_MARGIN}" y="{y}" font-size="12">{_LEGEND}</text>',
            "</svg>\n",
        ]
    )


def _draw_group(group: Sequence[Cell], y: int) -> Iterator[str]:
    metric = leading_metric(group[0])
    title = escape(SCENARIOS[group[0].scenario].title)
    unit = f"{metric.unit}, more" if metric.more_is_better else f"{metric.name} in {metric.unit}, less"
    yield f'<text x="{_MARGIN}" y="{y}"><tspan font-weight="bold">{title}</tspan> ({unit} is better)</text>'
    scale = _BAR_WIDTH / (max(cell.figure(metric).highest for cell in group) or 1)
    for cell in group:
        y += _LINE
        figure = cell.figure(metric)
        colour = "#4493f8" if cell.server == "cqs" else "#c4ccd4"
        left, right = (_BAR_LEFT + value * scale for value in (figure.lowest, figure.highest))
        yield f'<text x="{_MARGIN}" y="{y}">{escape(_NAMES.get(cell.server, cell.server))}</text>'
        yield f'<text x="{_BAR_LEFT - 8}" y="{y}" text-anchor="end">{format_number(figure.median)}</text>'
        yield f'<rect x="{_BAR_LEFT}" y="{y - 12}" width="{figure.median * scale:.1f}" height="15" fill="{colour}"/>'
        yield f'<path d="M{left:.1f} {y - 4.5}H{right:.1f}" stroke="#1f2328"/>'
