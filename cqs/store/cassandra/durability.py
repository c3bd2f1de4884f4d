"""Finds out whether Cassandra has a write on disk before it confirms it.

Each Cassandra node has its own `commitlog_sync`, and any of them can be part of a quorum, so all are asked. One that
does not answer is passed over: it confirms no writes either, and a server must be able to start without it.

Before 5.0.5, Cassandra does not sync a commit log that it writes with direct I/O, whatever `commitlog_sync` says
(CASSANDRA-20692). The access mode `auto` chooses direct I/O wherever it can.
"""

import re
from collections.abc import Collection, Iterator, Mapping

from cqs.errors import StoreUnavailable
from cqs.store.cassandra.driver.connect import ClusterConnection
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import Row
from cqs.store.risks import Risk

NAMED_MAX = 3
"""How many nodes or statements a message names."""
_SYNC, _ACCESS = "commitlog_sync", "commitlog_disk_access_mode"
_SETTINGS = f"SELECT name, value FROM system_views.settings WHERE name IN ('{_SYNC}', '{_ACCESS}')"
_VERSION = "SELECT release_version FROM system.local WHERE key = 'local'"
_UNSYNCED_VERSIONS = re.compile(r"5\.0(\.[0-4])?(?![.0-9])")
_DIRECT = ("direct", "auto")
_DURABLE = ("batch", "group")
_DENIED = "no SELECT permission"
_LOSS = "so a crash loses acknowledged messages"

Answers = Mapping[str, list[Row] | Exception]
"""Each node's rows, or why it did not answer, by its address."""


async def read_risks(link: ClusterConnection, options: Options, datacenters: Collection[str]) -> list[Risk]:
    """Returns the risks of the keyspace, and of the nodes in these data centres. Raises StoreUnavailable if none of the
    nodes answers."""
    timeout_s = options.request_ms / 1_000
    answers = await link.ask_each(_SETTINGS, datacenters, timeout_s)
    risks, modes = list(assess_nodes(_select(answers, _SYNC), options)), _select(answers, _ACCESS)
    if any(mode in _DIRECT for mode in _to_values(modes).values()):
        risks += assess_access(modes, await link.ask_each(_VERSION, datacenters, timeout_s))
    if link.skips_commit_log:
        problem = f"Keyspace {options.keyspace} has durable_writes = false, {_LOSS}"
        risks.append(Risk(problem, f"ALTER KEYSPACE {options.keyspace} WITH durable_writes = true"))
    if answers and not risks and all(isinstance(answer, Exception) for answer in answers.values()):
        address, failure = min(answers.items())
        raise StoreUnavailable(f"Cassandra at {address}: commitlog_sync could not be read: {failure}")
    return risks


def assess_nodes(answers: Answers, options: Options) -> Iterator[Risk]:
    """Yields one risk for each cause, however many nodes have it. `answers`: each node's commitlog_sync."""
    denied = [address for address, one in answers.items() if isinstance(one, Exception) and _DENIED in str(one)]
    if denied:
        problem = f"CQS may not read commitlog_sync of Cassandra at {name_some(sorted(denied))}"
        grant = format_grant("SELECT ON system_views.settings", options)
        yield Risk(f"{problem}, so it can't tell whether acknowledged messages are on disk", grant)
    modes = _to_values(answers)
    for mode in sorted(set(modes.values()) - set(_DURABLE)):
        nodes = name_some(sorted(address for address, one in modes.items() if one == mode))
        state = f"has commitlog_sync: {mode}, {_LOSS}" if mode else "does not report its commitlog_sync"
        remedy = "set commitlog_sync: batch in cassandra.yaml, remove commitlog_sync_period, and restart Cassandra"
        yield Risk(f"Cassandra at {nodes} {state}", remedy)


def assess_access(modes: Answers, versions: Answers) -> Iterator[Risk]:
    """Yields a risk for each commitlog_disk_access_mode with which the version of some node skips the sync."""
    early = {address for address, one in _to_values(versions).items() if _UNSYNCED_VERSIONS.match(one)}
    for mode in _DIRECT:
        if nodes := sorted(address for address, one in _to_values(modes).items() if one == mode and address in early):
            yield Risk(
                f"Cassandra at {name_some(nodes)} has commitlog_disk_access_mode: {mode}, and before version 5.0.5 it "
                f"does not sync what it writes with direct I/O, {_LOSS}",
                "upgrade Cassandra, or set commitlog_disk_access_mode: legacy in cassandra.yaml and restart it",
            )


def _select(answers: Answers, setting: str) -> Answers:
    """Returns the answers as if only this setting's value had been asked for."""
    return {
        address: one if isinstance(one, Exception) else [(value,) for name, value in one if name == setting]
        for address, one in answers.items()
    }


def _to_values(answers: Answers) -> dict[str, str]:
    """Returns the value that each answering node has reported, or "" if it has none."""
    answered = {address: one for address, one in answers.items() if not isinstance(one, Exception)}
    return {address: (rows[0][0] or "") if rows else "" for address, rows in answered.items()}


def name_some(names: Collection[str]) -> str:
    """Lists the first distinct names, and counts the others."""
    distinct = list(dict.fromkeys(names))
    more = f" and {len(distinct) - NAMED_MAX} more" if len(distinct) > NAMED_MAX else ""
    return ", ".join(distinct[:NAMED_MAX]) + more


def format_grant(right: str, options: Options) -> str:
    return f"GRANT {right} TO '{options.user}'" if options.user else f"GRANT {right} to the user"
