"""The check of `make lint` that a server repeats background work only through `cqs.util.loops.Loop`.

It finds each function that waits inside a `while`, sets a timer that calls it again, or starts a thread. Such a
function is either part of a loop's step and calls `report_progress`, or is listed in EXEMPT with the reason.
"""

import ast
import re
import sys

from tests.unit.sources import sources

CLIENTS = ("cqs/client/", "cqs/cli/commands/", "cqs/consumer/", "cqs/cli/transfer/", "cqs/trigger/", "cqs/testing/")
EXEMPT = {
    # They wait on behalf of a call or a task, and end with it.
    "admin/state/relay.py:_wait_for",
    "cqs/api/forwarding/link.py:read",
    "cqs/api/forwarding/relay.py:_find_server",
    "cqs/auth/accounts.py:admit",
    "cqs/cache/redis/sentinel.py:find_master",
    "cqs/cache/router.py:change",
    "cqs/cache/router.py:pin",
    "cqs/cache/router.py:wait_for_lease",
    "cqs/cluster/inquiries.py:_collect",
    "cqs/cluster/server_changes.py:_wait_until_reached",
    "cqs/coherence/loading/deadlines.py:correct",
    "cqs/coherence/loading/fill.py:fill_now",
    "cqs/coherence/loading/loader.py:_read_batch",
    "cqs/coherence/paths/abandoned_moves.py:remove_moved",
    "cqs/coherence/paths/pools.py:append",
    "cqs/coherence/paths/pools.py:reserve_keys",
    "cqs/coherence/recovery/pages.py:_wait_for_reads",
    "cqs/coherence/recovery/searches.py:_serve_line",
    "cqs/service/counts.py:count",
    "cqs/service/history/catch_up.py:complete",
    "cqs/service/length/tally.py:wait_for_releases",
    "cqs/service/moves/tasks.py:wait",
    "cqs/service/receive.py:receive",
    "cqs/service/topics/admission.py:send",
    "cqs/store/cassandra/dedup/batcher.py:_run",
    "cqs/store/cassandra/dedup/window.py:claim",
    "cqs/store/dedup.py:claim_all",
    "cqs/store/postgres/password.py:_capture",
    "cqs/util/aio.py:run_until",
    # They are a part of a loop's step, or of the supervisor.
    "cqs/node/statistics.py:_count",
    "cqs/server/runtime/declared_users.py:_wait_for_change",
    "cqs/service/webhooks/sender.py:_start_calls",
    "cqs/util/loops.py:retry_forever",
    "cqs/util/loops.py:supervise",
    # They are the server's start, terms or stop.
    "admin/state/pending.py:end",
    "cqs/api/http/connections.py:drain",
    "cqs/api/http/router.py:_shut_down",
    "cqs/api/http/server.py:_stop_calls",
    "cqs/node/bootstrap.py:_join",
    "cqs/node/bootstrap.py:_read_queues",
    "cqs/store/backend.py:_refuse_outdated",
    "cqs/server/runtime/gateway.py:linger",
    "cqs/server/runtime/gateway.py:serve_term",
    "cqs/server/main.py:_serve_terms",
    "cqs/server/tracing/__init__.py:close",
    # They carry or time out calls, which fail with them.
    "cqs/api/forwarding/relay.py:_tick",
    "cqs/cache/redis/connection.py:_watch",
    "cqs/store/cassandra/driver/direct_write.py:_sweep",
    "cqs/store/sqlite/executors.py:__init__",
    "cqs/util/fair_semaphore.py:_keep_ticking",
    "cqs/util/resolver.py:_begin",
    # They end a child process with its server.
    "cqs/telemetry/journal/uploading.py:serve",
    "cqs/util/system.py:end_with_parent",
}

_SUSPECT = re.compile(r"\bwhile\b|call_later|call_at|Thread\(")
_PAUSES = {"sleep", "wait", "wait_for", "wait_for_any"}
_STARTS = {"create_task", "ensure_future"}
_TIMERS = {"call_later", "call_at"}


def list_server_sources():
    return [one for one in sources("cqs", "admin") if not one.path.startswith(CLIENTS)]


def find_repeaters(source):
    """Yields `path:function` and the line of each function that repeats itself and reports no progress."""
    if not _SUSPECT.search(source.text):
        return
    functions = [one for one in source.statements if isinstance(one, ast.FunctionDef | ast.AsyncFunctionDef)]
    for function in functions:
        if line := _find_repetition(function, functions):
            yield f"{source.path}:{function.name}", line


def _find_repetition(function, neighbours):
    for node in ast.walk(function):
        if isinstance(node, ast.While) and _stands(node) and not _is_step(node, function, neighbours):
            return node.lineno
        if isinstance(node, ast.Call) and (_name(node.func) == "Thread" or _is_own_timer(node, function, neighbours)):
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


def _is_step(loop, function, neighbours):
    """Whether the `while` reports progress, and its file does not run it as a task, which no supervisor would see."""
    return "report_progress" in _list_calls(loop) and not any(
        isinstance(call, ast.Call) and _name(call.func) in _STARTS and function.name in _list_calls(call)
        for one in neighbours
        for call in ast.walk(one)
    )


def _is_own_timer(call, function, neighbours):
    """Whether the call sets a timer for this function, or for one of its file that calls it."""
    if _name(call.func) not in _TIMERS:
        return False
    timed = set(map(_name, call.args))
    return function.name in timed or any(one.name in timed and function.name in _list_calls(one) for one in neighbours)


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
