"""Rules of the architecture that the import contracts in pyproject.toml can't express."""

from __future__ import annotations

import ast
from graphlib import TopologicalSorter

from tests.unit.sources import sources

_WIRE_NAMES = {"QueueUrl", "QueueUrls", "AmazonSQS", "X-Amz-Target", "x-amz-target", "x-amzn-query-error", "queue_url"}
_COMPOSITION_ROOT = (
    "cqs.cli",
    "cqs.commands",
    "cqs.server",
    "cqs.doctor",
    "cqs.runtime",
    "cqs.tracing",
    "cqs.config",
    "cqs.client",
)
OURS = sources("cqs", "admin", "spark_jobs")
SERVER = [source for source in OURS if not source.module.startswith(("cqs.testing", "spark_jobs", *_COMPOSITION_ROOT))]


def test_no_modules_import_each_other() -> None:
    """Not even for types: what two modules need belongs in a third one."""
    modules = {source.module for source in OURS}
    imports = {
        source.module: {one if one in modules else one.rpartition(".")[0] for one, _ in source.imports} & modules
        for source in OURS
    }

    TopologicalSorter(imports).prepare()


def test_wire_names_stay_in_the_front_ends() -> None:
    wrong = [
        f"{source.path}:{getattr(node, 'lineno', 0)}: {word}"
        for source in SERVER
        if not source.module.startswith(("cqs.api", "admin"))
        for node in source.nodes
        if (word := _word(node)) in _WIRE_NAMES
    ]

    assert not wrong, "\n".join(wrong)


def _word(node: ast.AST) -> str:
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.Name(id=name) | ast.arg(arg=name) | ast.Attribute(attr=name) | ast.keyword(arg=str(name)):
            return name
    return ""


_CLOCKS = {"time.time", "time.time_ns", "time.monotonic", "time.monotonic_ns", "datetime.now", "datetime.utcnow"}
_DICE = {"uuid.uuid1", "uuid.uuid4", "os.urandom", "random.SystemRandom"}
_KEY_MATERIAL = {
    "cqs.store.memory",
    "cqs.store.sqlite",
    "cqs.store.cassandra",
    "cqs.auth.encryption",
    "cqs.auth.accounts",
    "admin.security.session",
}
"""Make keys and tokens, which must come from the system's generator and from no seeded one."""


def test_time_and_chance_come_in_as_parameters() -> None:
    wrong: list[str] = []
    for source in SERVER:
        if source.module in ("cqs.clock", "cqs.ids"):
            continue
        for node in source.nodes:
            called = ast.unparse(node.func) if isinstance(node, ast.Call) else ""
            is_dice = called in _DICE or called.startswith(("random.", "secrets."))
            if called == "random.Random" or (is_dice and source.module.startswith(tuple(_KEY_MATERIAL))):
                continue
            if is_dice or called.removeprefix("datetime.") in _CLOCKS or called in _CLOCKS:
                wrong.append(f"{source.path}:{getattr(node, 'lineno', 0)}: {called}")

    assert not wrong, "\n".join(wrong)
