"""Renders HTML with Jinja: everything is escaped, and undefined values are errors.

A page extends `layout.html`. The part that changes while the page is open is its block `live`, and an automatic refresh
requests only that block.
"""

import pickle
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import jinja2
from jinja2 import Environment, FileSystemBytecodeCache, FileSystemLoader, StrictUndefined
from jinja2.bccache import Bucket

from cqs.model.envelopes import read_envelope, unwrap
from cqs.model.options.tag_names import describe_unused_tags
from cqs.service.history.replays import describe_status
from cqs.telemetry.audit.statement import name_kind
from cqs.telemetry.audit.timeline import format_found, format_period

from .bodies import preview
from .formats import FILTERS
from .refusal import get_refusal
from .sparkline import sparkline

TEMPLATES = Path(__file__).parents[1] / "templates"
LIVE = "live"
_COMPILER = jinja2.__version__ + Path(__file__).read_text(encoding="utf-8")
"""What compiled code depends on besides its template: Jinja's version, and the options set in this file. Filters are
not part of it, so no template may apply one to a constant (Jinja would cache the result)."""


class _BytecodeCache(FileSystemBytecodeCache):
    """Jinja's cache, except that a damaged file or a full disk is only a cache miss."""

    def get_source_checksum(self, source: str) -> str:
        return super().get_source_checksum(_COMPILER + source)

    def load_bytecode(self, bucket: Bucket) -> None:
        with suppress(OSError, EOFError, ValueError, pickle.UnpicklingError):
            super().load_bytecode(bucket)

    def dump_bytecode(self, bucket: Bucket) -> None:
        if not sys.dont_write_bytecode:
            with suppress(OSError):
                super().dump_bytecode(bucket)


def open_bytecode_cache() -> FileSystemBytecodeCache | None:
    """Opens the cache of compiled templates, which shortens a start and the first visit of each page. It is in a
    temporary directory that only this user can access; None if there can be no such directory."""
    try:
        return _BytecodeCache()
    except OSError, RuntimeError:
        return None


class Templates:
    """Loads and renders the console's templates. Without the cache, compiling them all takes a second, so a start
    leaves that to `compile_all` or to their first use."""

    def __init__(self) -> None:
        self.is_compiled = False
        self._environment = Environment(
            loader=FileSystemLoader(TEMPLATES),
            bytecode_cache=open_bytecode_cache(),
            autoescape=True,
            undefined=StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        self._environment.filters.update(FILTERS)
        self._environment.globals.update(preview=preview, read_envelope=read_envelope, unwrap=unwrap)
        self._environment.globals.update(sparkline=sparkline, refusal=get_refusal)
        self._environment.globals.update(format_period=format_period, format_found=format_found, name_kind=name_kind)
        self._environment.globals.update(
            describe_unused_tags=describe_unused_tags, describe_replay_status=describe_status
        )
        for name in ("icons", "ui", "events", "pool_parts", "topic_parts"):
            self._environment.globals[name] = self._environment.get_template(f"{name}.html").make_module()

    def compile_all(self) -> None:
        """Compiles the templates, so that no page has to. Any thread may call it."""
        for name in self._environment.list_templates(["html"]):
            self._environment.get_template(name)
        self.is_compiled = True

    def page(self, name: str, values: Mapping[str, object]) -> str:
        """Renders the whole page."""
        return self._environment.get_template(name).render(values)

    def live(self, name: str, values: Mapping[str, object]) -> str:
        """Renders only the block `live`, which a refresh replaces, or the whole template if it has none."""
        template = self._environment.get_template(name)
        context = template.new_context(dict(values))
        block = template.blocks.get(LIVE)
        return "".join(block(context)) if block is not None else template.render(values)
