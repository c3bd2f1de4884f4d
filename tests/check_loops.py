"""The check of `make lint` that a server repeats background work only through `cqs.util.loops.Loop`.

It finds each function that waits inside a `while`, sets a timer that calls it again, or starts a thread. Such a
function is either part of a loop's step and calls `report_progress`, or is listed in EXEMPT with the reason.
"""

import ast
import re
import sys

from tests.unit.sources import sources

CLIENTS = ("cqs/client/", "cqs/commands/", "cqs/consumer/", "cqs/transfer/", "cqs/trigger/", "cqs/testing/")
EXEMPT = {}

_SUSPECT = re.compile(r"\bwhile\b|call_later|call_at|Thread\(")
_PAUSES = {"sleep", "wait", "wait_for", "wait_for_any", "with_timeout"}
_TIMERS = {"call_later", "call_at"}


def list_server_sources():
    return [one for one in sources("cqs", "admin") if not one.path.startswith(CLIENTS)]


def find_repeaters(source):
    """Yields `path:function` and the line of each function that repeats itself and reports no progress."""
    if not _SUSPECT.search(source.text):
        return
    for function in source.statements:
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) and (line := _find_repetition(function)):
            yield f"{source.path}:{function.name}", line


def _find_repetition(function):
    for node in ast.walk(function):
        if isinstance(node, ast.While) and _stands(node) and "report_progress" not in _list_calls(node):
            return node.lineno
        if isinstance(node, ast.Call) and (_name(node.func) == "Thread" or _is_own_timer(node, function)):
            return node.lineno
    return 0


def _stands(loop):
    """Whether a `while` pauses between its rounds, or awaits something and has no way out."""
    inside = list(ast.walk(loop))
    if not any(isinstance(one, ast.Await) for one in inside):
        return False
    has_exit = any(isinstance(one, ast.Return | ast.Break | ast.Yield) for one in inside)
    pauses = [one for one in inside if isinstance(one, ast.Call) and _name(one.func) in _PAUSES]
    is_pausing = any(ast.unparse(one.args) != "0" for one in pauses)
    return is_pausing or (isinstance(loop.test, ast.Constant) and not has_exit)


def _is_own_timer(call, function):
    return _name(call.func) in _TIMERS and function.name in map(_name, call.args)


def _list_calls(node):
    return {_name(one.func) for one in ast.walk(node) if isinstance(one, ast.Call)}


def _name(node):
    return getattr(node, "attr", None) or getattr(node, "id", "")


def find_problems(files, exempt):
    found = dict(one for source in files for one in find_repeaters(source))
    advice = "make it a Loop (docs/design/extending.md), or say in tests/check_loops.py why it is none"
    return [
        *(f"{name} repeats work in line {line}: {advice}" for name, line in found.items() if name not in exempt),
        *(f"{name} repeats nothing: remove it from tests/check_loops.py" for name in exempt if name not in found),
    ]


if __name__ == "__main__":
    sys.exit("\n".join(find_problems(list_server_sources(), EXEMPT)) or 0)
