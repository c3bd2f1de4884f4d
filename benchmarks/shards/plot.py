"""Lines over time as SVG, in panels that share the time axis."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

_WIDTH, _LEFT, _RIGHT, _PANEL, _TITLE = 720, 56, 16, 150, 34
_COLOURS = ("#1f6feb", "#d1242f")


class Panel(NamedTuple):
    """Up to two lines by name, with a value for each step; 0 is left out."""

    title: str
    lines: Mapping[str, Sequence[float]]
    is_logarithmic: bool = False


def draw(panels: Sequence[Panel], step_s: int = 1, tick_s: int = 20) -> str:
    seconds = step_s * max(len(values) for panel in panels for values in panel.lines.values())
    step, height = (_WIDTH - _LEFT - _RIGHT) / seconds, len(panels) * _PANEL + 28
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" style="font:12px sans-serif">',
        f'<rect width="{_WIDTH}" height="{height}" fill="white"/>',
        *(
            part
            for number, panel in enumerate(panels)
            for part in _draw_panel(panel, (number + 1) * _PANEL, step * step_s)
        ),
        *(_write(_LEFT + at * step, height - 10, f"{at} s", "middle") for at in range(0, seconds, tick_s)),
    ]
    return "\n".join([*parts, "</svg>\n"])


def _draw_panel(panel: Panel, bottom: int, step: float) -> Iterator[str]:
    highest = max(2, *(max(values) for values in panel.lines.values()))
    if panel.is_logarithmic:
        ticks = [10**power for power in range(math.ceil(math.log10(highest)) + 1)]
    else:
        ticks = [math.ceil(highest / 4) * quarter for quarter in range(5)]
    scale = (lambda value: math.log10(max(value, 1))) if panel.is_logarithmic else float

    def place(value: float) -> float:
        return bottom - (_PANEL - _TITLE) * scale(value) / scale(ticks[-1])

    yield _write(_LEFT, place(ticks[-1]) - 8, panel.title, "start")
    for tick in ticks:
        yield f'<path d="M{_LEFT} {place(tick):.0f}H{_WIDTH - _RIGHT}" stroke="#d0d7de"/>'
        yield _write(_LEFT - 6, place(tick) + 4, f"{tick:,}", "end")
    for number, (name, values) in reversed(list(enumerate(panel.lines.items()))):
        points = " ".join(f"{_LEFT + at * step:.0f},{place(value):.0f}" for at, value in enumerate(values) if value)
        yield f'<polyline points="{points}" fill="none" stroke="{_COLOURS[number]}" stroke-width="2"/>'
        yield _write(_WIDTH - _RIGHT - 90 * number, place(ticks[-1]) - 8, name, "end", _COLOURS[number])


def _write(x: float, y: float, text: str, anchor: str, colour: str = "#1f2328") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{colour}">{text}</text>'
