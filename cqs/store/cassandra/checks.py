"""Checks a Cassandra ring: reachability, version, schema, replication, durability, clocks, repairs and guardrails."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from cqs.errors import StoreUnavailable
from cqs.store.cassandra import Options
from cqs.store.cassandra.driver.errors import is_login_refused
from cqs.store.cassandra.driver.names import resolve_hosts
from cqs.store.cassandra.dry_run import Objection, Verdict, measure_largest_body, try_statements
from cqs.store.cassandra.durability import format_grant, name_some
from cqs.store.cassandra.probe import TOMBSTONES_SETTING, NodeProbe, ProbeResult, look, read_topics
from cqs.store.cassandra.schema import COPIES
from cqs.store.repair_status import RepairStatus
from cqs.util.clock import Clock
from cqs.util.finding import Finding, Level, check_clock, error, ok, warning
from cqs.util.plural import counted, plural
from cqs.util.resolver import Unresolved

VERSION_MIN = (4, 1)
"""The oldest supported version of Cassandra, which is the first with Paxos v2."""
STOCK_TOMBSTONES_MAX = 100_000
"""How many tombstones a partition may have, by default, before Cassandra 4.1 logs a warning. 5.0 has no such
default."""
CLAIM_TOMBSTONES, LEASE_TOMBSTONES = 6, 4
"""The tombstones that a row of `claims` or `leases` leaves when it expires: one for each cell, and one for the row."""
_GUARDRAIL = re.compile(r"Guardrail (\w+) violated")


async def check_cassandra(options: Options, clock: Clock) -> list[Finding]:
    """Returns findings for the cluster, and for each of its nodes that has a problem."""
    part = f"cassandra {options.place}"
    try:
        found = await look(options, clock)
    except StoreUnavailable as failure:
        reason = str(failure)
        if is_login_refused(failure.__cause__):
            return [error(part, reason, "correct cassandra_user and cassandra_password")]
        if "_ssl.c" in reason:
            return [error(part, reason, "correct cassandra_tls, cassandra_tls_ca, _name, _cert and _key")]
        if isinstance(failure.__cause__, Unresolved):
            return [error(part, failure.__cause__.reason, failure.__cause__.remedy)]
        to_do = "start it, or correct its address and port (cassandra, cassandra_port)"
        return [
            error(
                part,
                reason,
                to_do if "refused" in reason else f"{to_do}; also check whether it uses TLS (cassandra_tls)",
            )
        ]
    repairs = [assess_repair(found.repair, options, clock.now_ms())] if found.repair else []
    _, unresolved = await resolve_hosts(options)
    unknown = [warning(f"cassandra {host}", one.reason, one.remedy) for host, one in unresolved.items()]
    return unknown + assess_cluster(part, options, found) + repairs + await _check_statements(options, clock, found)


async def _check_statements(options: Options, clock: Clock, found: ProbeResult) -> list[Finding]:
    untried = "statements were not tried against the ring's guardrails"
    is_elsewhere = options.datacenter not in ("", *(node.datacenter for node in found.nodes))
    if found.schema_problem or found.unread or is_elsewhere:
        return [warning("guardrails", untried, "correct the error about Cassandra, and run cqs doctor again")]
    is_global = len((found.replication or {}).keys() - {"class"}) > 1
    options = replace(options, datacenter=_choose_datacenter(options, found))
    topics, unread = [], ""
    try:
        topics = await read_topics(options) if found.has_topics else []
    except StoreUnavailable as failure:  # A guardrail may be the cause, which the statements then show.
        unread = f"the largest message of a topic was not tried against the ring's guardrails: {failure}"
    try:
        objections = await try_statements(
            options, clock, has_topics=found.has_topics, is_global=is_global, body_bytes=measure_largest_body(topics)
        )
    except StoreUnavailable as failure:
        return [warning("guardrails", f"{untried}: {failure}", "run cqs doctor again")]
    if unread and not objections:
        return [warning("guardrails", unread, "run cqs doctor again")]
    return assess_objections(objections, options)


def assess_objections(objections: Sequence[Objection], options: Options) -> list[Finding]:
    """Returns one finding for each cause, however many statements and nodes it affects."""
    groups: dict[tuple[Verdict, str], list[Objection]] = {}
    for one in objections:
        groups.setdefault((one.verdict, _suggest_remedy(one, options)), []).append(one)
    findings = []
    for (verdict, to_do), group in groups.items():
        names, nodes = name_some([one.statement for one in group]), name_some([one.address for one in group])
        text = {
            Verdict.REFUSED: f"Cassandra at {nodes} refuses {names}",
            Verdict.WARNED: f"Cassandra at {nodes} warns of {names}",
            Verdict.UNTRIED: f"the statements from {names} on could not be tried at {nodes}",
        }[verdict]
        level = Level.ERROR if verdict is Verdict.REFUSED else Level.WARNING
        findings.append(Finding(level, "guardrails", f"{text}: {group[0].text}", to_do))
    return findings or [ok("guardrails", "Cassandra accepts every kind of statement, at its largest")]


def _suggest_remedy(objection: Objection, options: Options) -> str:
    if guardrail := _GUARDRAIL.search(objection.text):
        return f"relax the guardrail {guardrail[1]} in cassandra.yaml: see Guardrails in docs/reference/databases.md"
    if "permission" in objection.text:
        return format_grant(f"ALL PERMISSIONS ON KEYSPACE {options.keyspace}", options)
    return "look for the cause in that node's log, and run cqs doctor again"


def assess_repair(status: RepairStatus, options: Options, now_ms: int) -> Finding:
    level = status.assess(now_ms)
    if "permission" in status.problem:
        to_do = format_grant("SELECT ON KEYSPACE system_distributed", options)
    elif status.problem:
        to_do = "check that the Cassandra nodes are up (nodetool status), and that each of them is repaired"
    elif status.has_full:
        to_do = (
            f"follow a full repair of {options.keyspace} with incremental ones: see why cqs-repair.sh fails, or in "
            "your own schedule leave out --full"
        )
    else:
        to_do = (
            f"run cqs-repair.sh for {options.keyspace} on every Cassandra node, and schedule it: see Repair in "
            "docs/guides/cluster.md"
        )
    return Finding(level, "repair", status.describe(now_ms), "" if level is Level.OK else to_do)


def assess_cluster(part: str, options: Options, found: ProbeResult) -> list[Finding]:
    """Returns the findings of a probe: first each node that has a problem, then the cluster as a whole."""
    wrong = [*_versions(found), *_check_risks(part, options, found)]
    wrong += [*_datacenter(part, options, found), *_keyspace(part, options, found)]
    versions = ", ".join(sorted({node.version for node in found.nodes if node.version}))
    count, answered = counted(len(found.nodes), "node"), sum(not node.problem for node in found.nodes)
    if answered < len(found.nodes):
        count = f"{answered} of {count} {plural(answered, 'answers', 'answer')}"
    in_order = ok(part, f"Cassandra {versions}, {count}, keyspace {options.keyspace} in order")
    return [
        *_nodes(found),
        *_check_tombstones(options, found),
        *_check_unread(part, options, found),
        *(wrong or [in_order]),
    ]


def _nodes(found: ProbeResult) -> Iterator[Finding]:
    for node in found.nodes:
        part = f"cassandra {node.address}"
        if node.problem:
            yield warning(part, f"the node does not answer: {node.problem}", "check whether it runs (nodetool status)")
            continue
        yield from check_clock(part, node.ahead_ms)
        if node.paxos and node.paxos != "v2":
            yield _assess_paxos(part, node.paxos)


def _check_risks(part: str, options: Options, found: ProbeResult) -> Iterator[Finding]:
    """Yields errors for this node's data centre, as its start does, and warnings for the others that hold replicas."""
    mine = _choose_datacenter(options, found)
    here = found.risks.get(mine, ())
    yield from (risk.assess(part, is_accepted=options.accepts_data_loss) for risk in here)
    elsewhere = [risk for name, risks in found.risks.items() if name in (found.replication or ()) for risk in risks]
    yield from (warning(part, *risk) for risk in dict.fromkeys(elsewhere) if risk not in here)


def _assess_paxos(part: str, variant: str) -> Finding:
    if "without_linearizable" in variant:
        risk = "a serial read or a failed condition may miss a write, which FIFO queues and the catalogue rely on"
    else:
        risk = "FIFO sends can wait several seconds after a Cassandra node is lost"
    return warning(part, f"paxos_variant is {variant}: {risk}", "set paxos_variant: v2 in cassandra.yaml")


def _check_tombstones(options: Options, found: ProbeResult) -> Iterator[Finding]:
    if nodes := [node for node in found.nodes if 0 < node.tombstones_max <= STOCK_TOMBSTONES_MAX]:
        limit = min(node.tombstones_max for node in nodes)
        leases = limit // LEASE_TOMBSTONES
        yield warning(
            "tombstones",
            f"Cassandra at {name_some([node.address for node in nodes])} will log warnings about written "
            f"tombstones once a queue has had about {limit // CLAIM_TOMBSTONES:,} FIFO sends that are not compacted "
            f"away yet, {leases:,} {plural(leases, 'receive')} hidden until the same minute, or "
            f"{limit * options.partition_count:,} deletes that are not purged yet; no call fails because of that",
            f"raise {TOMBSTONES_SETTING} in cassandra.yaml: see Guardrails in docs/reference/databases.md",
        )


def _check_unread(part: str, options: Options, found: ProbeResult) -> Iterator[Finding]:
    for reason in sorted({node.unread for node in found.nodes if node.unread}):
        nodes = name_some([node.address for node in found.nodes if node.unread == reason])
        to_do = "check in cassandra.yaml that it is v2"
        if "permission" in reason:
            to_do = format_grant("SELECT ON system_views.settings", options)
        yield warning(part, f"paxos_variant of {nodes} could not be checked: {reason}", to_do)


def _versions(found: ProbeResult) -> Iterator[Finding]:
    for node in found.nodes:
        numbers = tuple(map(int, re.findall(r"\d+", node.version)))
        if numbers and numbers < VERSION_MIN:
            text = f"Cassandra {node.version} is too old: CQS needs {VERSION_MIN[0]}.{VERSION_MIN[1]} or newer"
            yield error(f"cassandra {node.address}", text, "upgrade it")


def _datacenter(part: str, options: Options, found: ProbeResult) -> Iterator[Finding]:
    known = sorted({node.datacenter for node in found.nodes if node.datacenter})
    if options.datacenter and options.datacenter not in known:
        yield error(
            part,
            f"there is no data centre {options.datacenter}, only {', '.join(known)}",
            "correct cassandra_datacenter",
        )
    elif not options.datacenter and len(known) > 1:
        yield warning(
            part,
            f"there are several data centres ({', '.join(known)}) and cassandra_datacenter names none",
            "set cassandra_datacenter to this node's data centre, so that its calls never go to another one",
        )


def _keyspace(part: str, options: Options, found: ProbeResult) -> Iterator[Finding]:
    if found.schema_problem:
        yield error(
            part,
            found.schema_problem,
            "cqs schema apply, or use the version of CQS that made it",
        )
    if found.unread:
        yield error(part, found.unread, _to_read(options, found))
    if not found.has_topics:
        text = f"keyspace {options.keyspace} has no table for topics: queues are served, SNS calls are refused"
        yield warning(part, text, "cqs schema apply; the nodes need no restart")
    if found.outstanding:
        lacks = [*found.outstanding[:2], "..."] if len(found.outstanding) > 2 else found.outstanding
        text = f"keyspace {options.keyspace} is not up to date ({'; '.join(lacks)})"
        yield warning(part, text, "cqs schema apply")
    if found.replication is None:
        return
    copies = {name: int(count) for name, count in found.replication.items() if name != "class" and count.isdigit()}
    if not found.replication.get("class", "").endswith("NetworkTopologyStrategy"):
        yield error(
            part,
            f"keyspace {options.keyspace} is not replicated by data centre ({found.replication.get('class')})",
            f"ALTER KEYSPACE {options.keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', 'DC': 3}}"
            "; then cqs schema apply and nodetool repair --full",
        )
        return
    nodes = Counter(node.datacenter for node in found.nodes if node.datacenter)
    mine = _choose_datacenter(options, found)
    if mine in nodes and mine not in copies:
        yield error(
            part,
            f"keyspace {options.keyspace} has no copies in {mine}",
            f"ALTER KEYSPACE: add '{mine}': 3; then nodetool rebuild -- OTHER_DC on each of its nodes",
        )
    for name, count in copies.items():
        yield from _copies(f"{part}, data centre {name}", count, nodes[name], found.nodes)


def _choose_datacenter(options: Options, found: ProbeResult) -> str:
    """Returns the configured data centre, or else one with replicas, or else any."""
    known = [node.datacenter for node in found.nodes if node.datacenter]
    return options.datacenter or max(known, key=(found.replication or {}).__contains__, default="")


def _to_read(options: Options, found: ProbeResult) -> str:
    if any(node.problem for node in found.nodes):
        return "start the nodes that do not answer (nodetool status)"
    if "permission" in found.unread:
        return format_grant(f"ALL PERMISSIONS ON KEYSPACE {options.keyspace}", options)
    return "check that most of the nodes that hold the keyspace are up (nodetool status)"


def _copies(part: str, count: int, nodes: int, known: Sequence[NodeProbe]) -> Iterator[Finding]:
    if count > nodes and all(node.datacenter for node in known):
        wanted = counted(count, "copy is", "copies are")
        there = counted(nodes, "node")
        yield error(
            part,
            f"{wanted} wanted, but there {plural(nodes, 'is', 'are')} {there}",
            "add nodes, or lower the keyspace's replication factor",
        )
    if count < COPIES:
        lost = "losing a node loses messages" if count == 1 else "losing a node stops all writes"
        yield warning(
            part,
            f"{counted(count, 'copy', 'copies')}: {lost}",
            "use three nodes and three copies (ALTER KEYSPACE, then cqs schema apply and nodetool repair --full "
            "before API nodes run)",
        )
