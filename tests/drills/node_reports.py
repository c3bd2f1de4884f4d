"""What API nodes say of themselves, in their metrics and logs."""

import json
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path
from urllib.request import urlopen

from deploy.cluster.api_node import ApiNode
from tests.drills.history import Withheld

_FROM_STORE = re.compile(r"^cqs_messages_from_store_total\S* (\S+)", re.MULTILINE)
_PIPELINED = re.compile(r"^cqs_calls_pipelined_total\S* (\S+)", re.MULTILINE)
_SHED = re.compile(r"^cqs_calls_shed_total\S* (\S+)", re.MULTILINE)
_STALLED = re.compile(r'^cqs_stalled_seconds{.*queue="([^"]*)"', re.MULTILINE)
_STANDBYS = re.compile(r"^cqs_standby_servers (\S+)", re.MULTILINE)
_LEADER = re.compile(r"^cqs_leader\S* (\S+)", re.MULTILINE)
_BUG = re.compile(r'"(unexpected_error|loop_died|store_answer_rejected)".*|"trouble".*Background work keeps failing.*')


def count_from_store(nodes: Sequence[ApiNode]) -> int:
    """How many messages the nodes have delivered without a cache. They must run."""
    return _sum_up(_FROM_STORE, nodes)


def count_pipelined(nodes: Sequence[ApiNode]) -> int:
    """How many calls the nodes have served in groups. They must run."""
    return _sum_up(_PIPELINED, nodes)


def count_shed(nodes: Sequence[ApiNode]) -> int:
    """How many calls the nodes have refused, or answered empty, because they were behind. They must run."""
    return _sum_up(_SHED, nodes)


def _sum_up(metric: re.Pattern[str], nodes: Sequence[ApiNode]) -> int:
    return round(sum(float(one) for node in nodes for one in metric.findall(_scrape(node))))


def is_leader(node: ApiNode) -> bool:
    """Of a node that runs."""
    return bool(_sum_up(_LEADER, [node]))


def count_standbys(node: ApiNode) -> int:
    """Of a server of a pair, which must run."""
    return round(float(_STANDBYS.findall(_scrape(node))[0]))


def list_stalled(node: ApiNode) -> set[str]:
    """The queues that the node reports as stalled. It must run."""
    return set(_STALLED.findall(_scrape(node)))


def list_troubles(node: ApiNode) -> list[str]:
    """What /ready lists. The node must be ready."""
    with urlopen(f"{node.endpoint}/ready", timeout=60) as answer:
        return list(json.load(answer).get("troubles", ()))


def _scrape(node: ApiNode) -> str:
    with urlopen(f"{node.endpoint}/metrics", timeout=60) as answer:
        return answer.read().decode()


def read_stalls(logs: Iterable[Path]) -> set[str]:
    """The queues that any node has ever logged as stalled."""
    lines = (line for log in logs for line in log.read_text(errors="replace").splitlines())
    return {json.loads(line)["queue"] for line in lines if '"queue_stalled"' in line}


def read_bugs(logs: Iterable[Path]) -> list[str]:
    """The first line of each log about an error that no fault excuses, or about background work that is reported beside
    the fault. Nodes survive those, so nothing else tells."""
    found = (_BUG.search(log.read_text(errors="replace")) for log in logs)
    return [f"a node logged {line[0]}" for line in found if line]


def read_withheld(logs: Iterable[Path]) -> Iterator[Withheld]:
    """From the logs of nodes, with times on the history's clock."""
    offset_s = time.monotonic() - time.time()
    for log in logs:
        for line in log.read_text(errors="replace").splitlines():
            if '"popped_messages_withheld"' in line:
                event = json.loads(line)
                at_s = datetime.fromisoformat(event["ts"]).timestamp() + offset_s
                yield from (Withheld(event["queue"], message_id, at_s) for message_id in event["ids"])
