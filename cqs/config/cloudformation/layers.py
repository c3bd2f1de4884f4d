"""Finds the local folders and archives of the Lambda layers that a template gives a function."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from cqs.config.cloudformation.template import Unresolved, Value


@dataclass(frozen=True, slots=True)
class Layer:
    """Describes a Lambda layer, whose `content` is a local folder or archive. `is_source` means that `sam build` would
    put it below `python`."""

    name: str
    content: Path | None = None
    is_source: bool = False


def read_layers(layers: Value, folder: Path) -> Iterator[Layer]:
    """Yields the layers that a value names, be it one or a list. A reference is not resolved, since only AWS knows a
    layer's ARN."""
    try:
        match layers.written:
            case {"Fn::If": argument}:
                condition, if_so, if_not = replace(layers, written=argument).arguments(3)
                yield from read_layers(if_so if layers.template.holds(condition) else if_not, folder)
            case {"Ref": str(name)} if layer := layers.template.resources.get(name):
                metadata = layer.definition["Metadata"]
                places = metadata["aws:asset:path"], layer.properties["ContentUri"], layer.properties["Content"]
                yield Layer(name, find_path(places, folder), metadata["BuildMethod"].is_present())
            case _ if isinstance(layers.choose().written, list):
                for one in layers.arguments():
                    yield from read_layers(one, folder)
            case _ if layers.is_present():
                yield Layer(layers.text())
    except Unresolved:
        yield Layer(str(layers.written))


def find_path(places: Iterable[Value], folder: Path) -> Path | None:
    """Returns the path of the first value that names a local file or folder, or None."""
    for place in places:
        if isinstance(written := place.choose().written, str) and "://" not in written:
            return folder / written
    return None
