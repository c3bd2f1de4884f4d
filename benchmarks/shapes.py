"""The server's CPU time for a call in each shape of traffic, and its ratio to the headline's in the same round.

    python -m benchmarks.shapes [--in-memory | --cluster] [--against f086ad4] [--shapes query pool] [--seconds 3]

In the headline, 40 clients on ten queues each send a message of 1 KiB, receive one and delete it, without a pause, in
the JSON protocol and with the headers of boto3. Every other shape changes one thing. The limits of the flow controls
are so high that only their bookkeeping is measured. Empty receives count as calls.

The server is one process tree on SQLite or in memory, or a cluster's node, whose Redis and Cassandra have columns of
their own. The control is a bare server under the headline's load. Figures are medians of the rounds. A run fails if a
call fails, an answer is wrong, or a message is lost or delivered twice.

Needs go; the cluster also java, mvn and redis-server.
"""

import argparse
import json
import os
import sys
import tempfile
import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple
from urllib.request import urlopen

from benchmarks import downloads, resources, table
from benchmarks.cluster import WARM_UP_S
from benchmarks.cluster_cost import CONTROL, Deployment, deploy, deploy_control
from benchmarks.fleet import say
from benchmarks.generator import LoadFailed, run_load
from benchmarks.pair import peer_of
from benchmarks.peers import KEY_FLAGS, checked_flags
from benchmarks.results import Load
from benchmarks.running import running, stop_on_signals
from benchmarks.scaling import Figures
from deploy.cluster.ring import Ring, Tuning

HEADLINE, QUEUES = "headline", 10
_HEADLINE_FLAGS = ("-mode=mixed", "-clients=40", f"-queues={QUEUES}", "-size=1024", "-sdk-headers")
_OWN, _EMPTY = "own", "empty receives %"


@contextmanager
def _provide_archive(endpoint: str) -> Iterator[Sequence[str]]:
    name = f"archive-{time.time_ns()}"
    url = resources.create_queue(endpoint, name)
    yield [f"-tag=cqs:archive={name}"]
    resources.call(endpoint, "sqs", "DeleteQueue", "RequestId", {"QueueUrl": url})


@contextmanager
def _provide_topics(endpoint: str, *, is_raw: bool) -> Iterator[Sequence[str]]:
    """Provides a topic for each queue. A spare topic takes a first message, so that the server has created the key
    that signs envelopes."""
    urls = {}
    for _ in range(QUEUES + 1):
        topic = resources.create_topic(endpoint)
        (queue,) = resources.create_queues(endpoint, topic, 1)
        resources.subscribe(endpoint, topic, queue, RawMessageDelivery=json.dumps(is_raw))
        urls[topic] = queue.url
    spare, *topics = urls
    resources.call(endpoint, "sns", "Publish", "MessageId", {"TopicArn": spare, "Message": "first"})
    yield ["-publish=Message={}", f"-topics={','.join(topics)}", f"-listeners={','.join(urls[one] for one in topics)}"]
    for topic, url in urls.items():
        resources.call(endpoint, "sns", "DeleteTopic", "RequestId", {"TopicArn": topic})
        resources.call(endpoint, "sqs", "DeleteQueue", "RequestId", {"QueueUrl": url})


class Shape(NamedTuple):
    """A shape of traffic. `flags` are the load generator's, and override the headline's."""

    title: str
    flags: Sequence[str] = ()
    provide: Callable[[str], AbstractContextManager[Sequence[str]]] = lambda _: nullcontext(())
    """Creates what the load needs at an endpoint, yields the flags that name it, and deletes it."""
    is_signed: bool = False


SHAPES = {
    HEADLINE: Shape("always measured"),
    "query": Shape("the Query protocol", ["-protocol=query"]),
    "own-queues": Shape("one client for each of 40 queues", ["-queues=40"]),
    "empty": Shape("only receives, which find nothing", ["-mode=empty"]),
    "visibility": Shape("a change of visibility before each delete", ["-extend"]),
    "rate": Shape("cqs:rate, with long polls", ["-tag=cqs:rate=100000", "-wait=1"]),
    "concurrency": Shape("cqs:concurrency", ["-tag=cqs:concurrency=1000"]),
    "max-messages": Shape("cqs:max-messages", ["-tag=cqs:max-messages=1000000"]),
    "backoff": Shape("cqs:backoff", ["-tag=cqs:backoff=10s-15m"]),
    "archive": Shape("cqs:archive, with one archive for all queues", provide=_provide_archive),
    "pool": Shape("pools, with 1,000 zones", ["-tag=cqs:pool=true", "-groups=1000"]),
    "fifo": Shape("FIFO queues, with 1,000 groups", ["-fifo-groups=1000"]),
    "32-kib": Shape("messages of 32 KiB", ["-size=32768"]),
    "signed": Shape("signed requests, on a second server that checks them", ["-sign", *KEY_FLAGS], is_signed=True),
    "raw-topic": Shape("a topic before each queue, with raw delivery", provide=partial(_provide_topics, is_raw=True)),
    "envelopes": Shape("the same with envelopes, which are signed", provide=partial(_provide_topics, is_raw=False)),
}


def check_load(load: Load) -> None:
    """Raises LoadFailed unless there were calls, all were answered rightly, and each message was received once."""
    if load.errors or load.duplicates or load.waiting:
        raise LoadFailed(
            f"errors: {load.errors} {load.error_texts}, duplicates: {load.duplicates}, not received: {load.waiting}"
        )
    if not load.call_count or (load.mode == "mixed" and "delete" not in load.calls):
        raise LoadFailed("too few calls were answered in the window; give more --seconds")


def measure(deployment: Deployment, shape: Shape, seconds: float) -> Figures:
    """Measures one window, and returns the µs of CPU for a call, the server's first. Raises LoadFailed."""
    (endpoint,) = deployment.endpoints
    with shape.provide(endpoint) as provided:
        command = [str(downloads.load_generator()), f"-endpoint={endpoint}", *_HEADLINE_FLAGS, *shape.flags, *provided]
        command += [f"-warmup={seconds / 3:.2f}s", f"-duration={seconds}s"]
        load, start, end = run_load(command, lambda _: deployment.read_cpu_s())
        check_load(load)
    costs = {f"{part} µs": load.divide_by_calls(1e6 * (end[part] - start[part])) for part in start}
    return costs | {"calls/s": load.call_count / load.seconds, _EMPTY: load.divide_by_calls(100 * load.empty_receives)}


def summarize(name: str, own: dict[str, list[Figures]], other: dict[str, list[Figures]] | None = None) -> table.Row:
    """Returns a shape's medians. The arguments have the rounds of each shape, of this tree and of the other."""
    rounds = own[name]

    def divide(dividends: Sequence[Figures], divisors: Sequence[Figures]) -> float:
        pairs = zip(dividends, divisors, strict=True)
        return round(median(next(iter(a.values())) / next(iter(b.values())) for a, b in pairs), 2)

    row: table.Row = {"shape": name, "÷ headline": divide(rounds, own[HEADLINE])}
    if other:
        row["other ÷ its headline"] = divide(other[name], other[HEADLINE])
        row["÷ other"] = divide(rounds, other[name])
    return row | {title: round(median(one[title] for one in rounds)) for title in rounds[0]}


@contextmanager
def _serve(ring: Ring | None, name: str, tree: Path, flags: Sequence[str]) -> Iterator[Deployment]:
    """Runs the server of that tree, as a node if there is a ring, and waits for the parts that it loads late."""
    with ExitStack() as stack:
        if ring:
            deployment = stack.enter_context(deploy(ring, name, tree, *flags))
        else:
            peer = replace(peer_of(name, tree, sys.executable, flags), is_checked="--auth" in flags)
            server = stack.enter_context(running(peer))
            deployment = Deployment([server.endpoint], {"server": [server.process.pid]})
        urlopen(f"{deployment.endpoints[0]}/ready?loaded", timeout=60).close()
        yield deployment


def run(options: argparse.Namespace, stack: ExitStack) -> list[table.Row]:
    """Starts the servers on the stack, and measures the shapes in rounds. Raises LoadFailed."""
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    shapes = {name: SHAPES[name] for name in (HEADLINE, *options.shapes)}
    trees = {_OWN: downloads.ROOT}
    if options.against:
        trees["other"] = downloads.extract_commit(options.against, folder / "source")
    ring = stack.enter_context(Ring(tuning=Tuning(heap_min="2g", heap_max="2g"))) if options.cluster else None
    signed = [*checked_flags("signed", folder), f"--master-key={b64encode(os.urandom(32)).decode()}"]
    servers = {}
    for tree, source in trees.items():
        for is_signed in {shape.is_signed for shape in shapes.values()}:
            flags = ["--in-memory"] * options.in_memory + signed * is_signed
            servers[tree, is_signed] = stack.enter_context(_serve(ring, f"shapes_{tree}_{is_signed:d}", source, flags))
    control = stack.enter_context(deploy_control())
    for tree in trees:
        measure(servers[tree, False], SHAPES[HEADLINE], options.warm_up or (WARM_UP_S if ring else options.seconds))
    found: dict[str, dict[str, list[Figures]]] = {tree: defaultdict(list) for tree in trees}
    for number in range(options.rounds):
        found[_OWN][CONTROL].append(measure(control, SHAPES[HEADLINE], options.seconds))
        for name, shape in shapes.items():
            for tree in reversed(trees) if number % 2 else trees:
                say(f"round {number + 1}: {name}" + f", {tree}" * bool(options.against))
                found[tree][name].append(measure(servers[tree, shape.is_signed], shape, options.seconds))
    return [summarize(name, *found.values()) for name in shapes] + [summarize(CONTROL, found[_OWN])]


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("shapes", __doc__)
    parser.epilog = "shapes:\n" + "\n".join(f"  {name:<14}{shape.title}" for name, shape in SHAPES.items())
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--in-memory", action="store_true", help="without SQLite")
    kind.add_argument("--cluster", action="store_true", help="a node with Redis and Cassandra")
    parser.add_argument("--against", metavar="COMMIT", help="also measure this commit, and print the ratios")
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES), metavar="NAME")
    parser.add_argument("--seconds", type=float, default=3.0, help="of a window (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="(default: %(default)s)")
    parser.add_argument("--warm-up", type=float, help=f"in seconds (default: a window, or {WARM_UP_S:g} in a cluster)")
    options = parser.parse_args()
    if min(options.seconds, options.rounds) <= 0 or (options.warm_up or 0) < 0:
        parser.error("give seconds, rounds and a warm-up above 0")
    try:
        with ExitStack() as stack:
            rows = run(options, stack)
    except (LoadFailed, downloads.NotAvailable) as error:
        sys.exit(f"The run failed: {error}")
    table.save(parser, rows, windows=table.describe_rounds(options.rounds, options.seconds))


if __name__ == "__main__":
    main()
