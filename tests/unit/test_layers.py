"""Rules of the architecture that the import contracts in pyproject.toml can't express."""

import ast
import dis
import re
from graphlib import TopologicalSorter

import pytest

from cqs.coherence.build import Coherence
from tests.unit.sources import sources

_WIRE_NAMES = {"QueueUrl", "QueueUrls", "AmazonSQS", "X-Amz-Target", "x-amz-target", "x-amzn-query-error", "queue_url"}
_COMPOSITION_ROOT = ("cqs.cli", "cqs.server", "cqs.config", "cqs.consumer", "cqs.client", "cqs.trigger")
_VERBS = {one.argval for one in dis.get_instructions(Coherence._bind_verbs) if one.opname == "STORE_ATTR"}
OURS = sources("cqs", "admin", "spark_jobs")
SERVER = [source for source in OURS if not source.module.startswith(("cqs.testing", "spark_jobs", *_COMPOSITION_ROOT))]


def test_aiohttp_is_used_through_its_documented_interface() -> None:
    """That is why its version has no cap."""
    documented = re.compile(r"aiohttp(\.(web|hdrs|abc|typedefs))?(\.[A-Z]\w*)?")
    internal = re.compile(r"\b(aiohttp|web)\._|RequestHandler\b|\.request_(factory|handler)\b")
    users = [source for source in OURS if "aiohttp" in source.text]
    imported = {one for source in users for one, _ in source.imports if one.startswith("aiohttp")}

    assert [one for one in imported if not documented.fullmatch(one)] == []
    assert [source.path for source in users if internal.search(source.text)] == []


def test_no_modules_import_each_other() -> None:
    """Not even for types: what two modules need belongs in a third one."""
    modules = {source.module for source in OURS}
    imports = {
        source.module: {one if one in modules else one.rpartition(".")[0] for one, _ in source.imports} & modules
        for source in OURS
    }

    TopologicalSorter(imports).prepare()


def test_the_console_does_not_use_the_name_admin() -> None:
    """It is installed as `cqs.admin`, so its modules import each other relatively: `from ..render import links`."""
    wrong = [
        f"{source.path}:{node.lineno}: import it relatively"
        for source in sources("admin")
        for node in source.nodes
        if isinstance(node, ast.ImportFrom) and not node.level and re.match(r"(cqs\.)?admin\b", node.module)
    ]

    assert not wrong, "\n".join(wrong)


def test_files_are_synced_in_one_place() -> None:
    """`os.fsync` exists on macOS, but is not durable there."""
    assert [source.module for source in OURS if any(source.calls("fsync", "fdatasync"))] == ["cqs.util.system"]


def test_wire_names_stay_in_the_front_ends() -> None:
    wrong = [
        f"{source.path}:{getattr(node, 'lineno', 0)}: {word}"
        for source in SERVER
        if not source.module.startswith(("cqs.api", "cqs.shapes", "admin"))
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
    "cqs.store.postgres",
    "cqs.api.forwarding.handshake",
    "cqs.auth.encryption",
    "cqs.auth.accounts",
    "cqs.auth.key_ring",
    "cqs.auth.sessions",
    "admin.security.session",
}
"""Make keys and tokens, which must come from the system's generator and from no seeded one."""


def test_time_and_chance_come_in_as_parameters() -> None:
    wrong: list[str] = []
    for source in SERVER:
        if source.module in ("cqs.util.clock", "cqs.model.ids"):
            continue
        for node in source.nodes:
            called = ast.unparse(node.func) if isinstance(node, ast.Call) else ""
            is_dice = called in _DICE or called.startswith(("random.", "secrets."))
            if called == "random.Random" or (is_dice and source.module.startswith(tuple(_KEY_MATERIAL))):
                continue
            if is_dice or called.removeprefix("datetime.") in _CLOCKS or called in _CLOCKS:
                wrong.append(f"{source.path}:{getattr(node, 'lineno', 0)}: {called}")

    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("operation", ["send", "receive", "wait", "delete", "visibility"])
def test_message_operations_use_only_the_verbs_of_coherence(operation):
    (source,) = [source for source in SERVER if source.module == f"cqs.service.{operation}"]
    attributes = [node for node in source.nodes if isinstance(node, ast.Attribute)]
    of_engine = {node.attr for node in attributes if _word(node.value) == "engine"}
    of_coherence = {node.attr for node in attributes if _word(node.value) == "coherence"}

    assert of_engine - {"coalescer", "meter"} <= {
        "clock",
        "coherence",
        "listener",
        "metrics",
        "receipts",
        "registry",
        "tuning",
        "waiters",
    }
    assert of_coherence - _VERBS == ({"retries"} if operation == "send" else set())
    assert not re.findall(r"(?i)\b(?:cluster|epoch|mark|home|shard_of)s?\b", source.text)


def test_other_packages_use_the_face_of_coherence_and_nothing_else():
    face = {name for name in (*Coherence.__annotations__, *vars(Coherence), *_VERBS) if not name.startswith("_")}
    used = {
        node.attr
        for source in OURS
        if not source.module.startswith("cqs.coherence")
        for node in source.nodes
        if isinstance(node, ast.Attribute) and _word(node.value) == "coherence"
    }

    assert used == face


def test_the_core_takes_all_time_and_sleep_from_the_clock():
    """`sleep(0)` only yields to other tasks, and `perf_counter_ns` only feeds metrics."""
    wrong = [
        f"{source.path}: {found}"
        for source in sources("cqs/node", "cqs/service", "cqs/coherence", "cqs/cluster")
        for found in re.findall(r"asyncio\.sleep\((?!0\))|\.time\b|time\.monotonic\b", source.text)
    ]

    assert not wrong


def test_a_module_with_names_for_type_checkers_alone_keeps_its_annotations_as_text():
    """Otherwise `inspect.signature`, which PySpark and users' mocks call, would raise NameError."""
    checked = [one for one in OURS if "\nif TYPE_CHECKING:" in one.text]

    assert checked
    assert [one.path for one in checked if "\nfrom __future__ import annotations\n" not in one.text] == []
