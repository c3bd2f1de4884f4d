"""Topics: the test of the EQS paper on each server in turn, and what filters cost on the embedded server.

fan-out  16 producers offer 3,400 messages of 5 kB a minute each, one per call, to a topic with 20 queues. Each queue
         has four connections that receive and delete up to ten at once. After the window they take the rest, and every
         copy is counted. A producer waits for its response, so a slow server gets less than is offered.
filters  16 clients publish 1 KiB to a topic with one filtered subscription, and in turn to one with 1,000 of which one
         matches. Nobody receives. The ratio is the median of the rounds.

Needs go; the cluster also java, mvn and redis-server.
"""

import json
import sys
from collections.abc import Mapping, Sequence
from statistics import median
from urllib.parse import urlencode

from benchmarks import downloads, network, table
from benchmarks.generator import LoadFailed, Window, drive
from benchmarks.peers import PEERS
from benchmarks.resources import Queue, call, create_queues, create_topic, subscribe
from benchmarks.running import Running, running, stop_on_signals

_PRODUCERS, _OFFERED_PER_MINUTE, _BYTES, _LISTENERS, _CONNECTIONS = 16, 3_400, 5_000, 20, 4
_SERVERS = "cqs,cqs-redis-cassandra,goaws,moto"
_BODY = "BODY"
"""Stands for the load generator's text in a message."""
_MATCHING = {
    "MessageAttributes": {
        "Message": _BODY,
        "MessageAttributes.entry.1.Name": "customer",
        "MessageAttributes.entry.1.Value.DataType": "String",
        "MessageAttributes.entry.1.Value.StringValue": "c0",
    },
    "MessageBody": {"Message": json.dumps({"customer": "c0", "text": _BODY})},
}
"""By a filter's scope, the parameters of a publish that only the first subscription matches."""


def _read_attribute(server: Running, url: str, name: str) -> str:
    return call(server.endpoint, "sqs", "GetQueueAttributes", "Value", {"QueueUrl": url, "AttributeName.1": name})


def _publish(server: Running, parameters: Mapping[str, str], listeners: Sequence[Queue], *flags: str) -> Window:
    form, urls = urlencode(parameters).replace(_BODY, "{}"), ",".join(queue.url for queue in listeners)
    flags = (f"-publish={form}", f"-listeners={urls}", f"-clients={_PRODUCERS}", *flags)
    window = drive(downloads.load_generator(), server, flags)
    for text, count in window.load.error_texts.items():
        print(f"{server.peer.name}: {count} times {text}", file=sys.stderr)
    return window


def measure_fan_out(server: Running, seconds: float, warm_up_s: float, drain_s: float, *, is_raw: bool) -> table.Row:
    """Uses a new topic and new queues. Raises LoadFailed."""
    topic = create_topic(server.endpoint)
    queues = create_queues(server.endpoint, topic, _LISTENERS)
    for queue in queues:
        subscribe(server.endpoint, topic, queue, RawMessageDelivery=json.dumps(is_raw))
    window = _publish(
        *(server, {"TopicArn": topic, "Message": _BODY}, queues),
        *("-mode=rate", f"-rate={_PRODUCERS * _OFFERED_PER_MINUTE / 60}", f"-size={_BYTES}"),
        *(f"-receivers={_LISTENERS * _CONNECTIONS}", "-batch=10", "-wait=1"),
        *(f"-duration={seconds}s", f"-warmup={warm_up_s}s", f"-drain={drain_s}s"),
    )
    load = window.load
    published, delivered = (load.calls[kind].messages if kind in load.calls else 0 for kind in ("send", "delete"))
    return {
        "server": server.peer.name,
        "delivery": "raw" if is_raw else "envelope",
        "publishes/min": round(60 * published / load.seconds),
        "deliveries/min": round(60 * delivered / load.seconds),
        "CPU µs/delivery": round(1e6 * window.cpu_s / delivered) if delivered else "",
        "copies": load.acknowledged,
        "left": load.acknowledged - load.drained + load.duplicates,
        "duplicates": load.duplicates,
        "errors": load.errors,
    }


def measure_filters(server: Running, scope: str, subscriptions: int, seconds: float, rounds: int) -> table.Row:
    """Raises LoadFailed, also unless the matching queue got every message and its neighbour none."""
    alone, among = create_topic(server.endpoint), create_topic(server.endpoint)
    queues = create_queues(server.endpoint, among, subscriptions)
    for topic, subscribed in ((alone, queues[:1]), (among, queues)):
        for number, queue in enumerate(subscribed):
            policy = json.dumps({"customer": [f"c{number}"]})
            subscribe(
                server.endpoint, topic, queue, FilterPolicyScope=scope, FilterPolicy=policy, RawMessageDelivery="true"
            )
    costs: dict[str, list[float]] = {alone: [], among: []}
    flags, published = ("-mode=send", f"-duration={seconds}s", f"-warmup={seconds / 3:.2f}s"), 0
    for topic in (alone, among) * rounds:
        window = _publish(server, {"TopicArn": topic, **_MATCHING[scope]}, queues[:1], *flags)
        if "send" not in window.load.calls:
            raise LoadFailed("no publish was acknowledged in the window")
        costs[topic].append(1e6 * window.cpu_s / window.load.calls["send"].messages)
        published += window.load.acknowledged
    counts = [int(_read_attribute(server, queue.url, "ApproximateNumberOfMessages")) for queue in queues[:2]]
    if counts != [published, 0]:
        raise LoadFailed(f"after {published} publishes the matching queue and its neighbour have {counts} messages")
    return {
        "filter on": scope,
        "alone µs": round(median(costs[alone])),
        f"among {subscriptions:,} µs": round(median(costs[among])),
        "ratio": round(median(many / one for one, many in zip(costs[alone], costs[among], strict=True)), 2),
    }


def main() -> None:
    parser = table.build_parser("topics", __doc__)
    parser.add_argument("--servers", default=_SERVERS, help="of the fan-out, with commas (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=8, help="of each window of the fan-out")
    parser.add_argument("--warm-up", type=float, default=2, help="seconds before each; three times as many on a JVM")
    parser.add_argument("--drain", type=float, default=10, help="most seconds for the rest after each")
    parser.add_argument("--rounds", type=int, default=3, help="of the filters, a second for each topic; 0 = none")
    options = parser.parse_args()
    names = options.servers.split(",")
    if unknown := [name for name in names if name not in PEERS]:
        parser.error(f"unknown servers: {', '.join(unknown)}; choose from {', '.join(PEERS)}")
    stop_on_signals()
    network.isolate([PEERS[name] for name in names])
    rows: list[table.Row] = []
    for name in names:
        with running(PEERS[name]) as server:
            warm_up_s = options.warm_up * (3 if server.peer.is_jvm else 1)
            for is_raw in (True, False):
                rows.append(measure_fan_out(server, options.seconds, warm_up_s, options.drain, is_raw=is_raw))
                print(*rows[-1].values(), sep="\t", file=sys.stderr)
    for scope in _MATCHING if options.rounds else ():
        with running(PEERS["cqs"]) as server:
            rows.append(measure_filters(server, scope, 1_000, 1, options.rounds))
    table.save(parser, rows)


if __name__ == "__main__":
    main()
