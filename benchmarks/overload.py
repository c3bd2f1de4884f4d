"""What a server still delivers when it is offered more than it can take.

The peak is the throughput of clients that each send, receive and delete; the best of 16, 64 and 256 clients is chosen
first. Each round measures it again, since the machine's speed varies. Then senders offer a multiple of it on a
schedule, each with its own connection, while consumers receive and delete. A refused send is not repeated. "answered"
falls short of the schedule when all senders are waiting. One more client uses another queue.
"""

from __future__ import annotations

import argparse
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from benchmarks import downloads, table
from benchmarks.cluster import WARM_UP_S, flags_on
from benchmarks.generator import drive
from benchmarks.pair import peer_of
from benchmarks.results import Load
from benchmarks.running import Running, running, stop_on_signals
from deploy.cluster.ring import Ring

PEAK_CLIENTS = (16, 64, 256)
SETTLE_S = 10
"""Until the server has begun to shed."""


def run_window(server: Running, **flags: object) -> Load:
    """Raises LoadFailed."""
    words = [f"-{name}={value}" for name, value in flags.items()]
    return drive(downloads.load_generator(), server, ["-sign", "-drain=15s", *words]).load


def measure_peak(server: Running, options: argparse.Namespace, clients: int) -> float:
    """Messages a second."""
    shape = {"batch": options.batch, "size": options.size, "duration": f"{options.seconds}s"}
    return run_window(server, mode="mixed", prefix="peak", clients=clients, **shape).messages_per_s


def measure(server: Running, options: argparse.Namespace, senders: int, peak: float) -> table.Row:
    """Overloads the server once."""
    shape = {"batch": options.batch, "size": options.size}
    window = {"mode": "rate", "wait": 1, "warmup": f"{SETTLE_S}s", "duration": f"{options.seconds}s"}
    crowd = {"clients": senders, "receivers": options.consumers, "rate": options.factor * peak}
    with ThreadPoolExecutor() as pool:
        beside = pool.submit(run_window, server, prefix="small", clients=1, receivers=1, rate=2, **window)
        flood, small = run_window(server, prefix="flood", **crowd, **shape, **window), beside.result()
    accepted = flood.calls["send"].messages_per_s if "send" in flood.calls else 0.0
    return {
        "senders": senders,
        "peak/s": round(peak),
        "scheduled/s": round(options.factor * peak),
        "answered/s": round(accepted + flood.errors * options.batch / flood.seconds),
        "accepted/s": round(accepted),
        "delivered/s": round(flood.messages_per_s),
        "% of peak": round(100 * flood.messages_per_s / peak),
        "errors but 429": flood.errors - sum(count for text, count in flood.error_texts.items() if "HTTP 429" in text),
        "other queue: slowest delivery ms": round(small.age_ms.max) if small.age_ms else "none",
        "other queue: errors": small.errors,
    }


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("overload", __doc__)
    parser.add_argument("--tree", type=Path, default=downloads.ROOT, help="the checkout to measure (default: this one)")
    parser.add_argument("--cassandra", action="store_true", help="on Redis and Cassandra, not SQLite")
    parser.add_argument("--factor", type=float, default=3.0, help="of the peak (default: 3)")
    parser.add_argument("--senders", type=int, nargs="+", default=[2_000, 9_000])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--consumers", type=int, default=128)
    parser.add_argument("--batch", type=int, default=10, help="messages per call (default: 10)")
    parser.add_argument("--size", type=int, default=1_024, help="bytes of a message (default: 1024)")
    parser.add_argument("--seconds", type=int, default=6, help="length of a window (default: 6)")
    options = parser.parse_args()
    with ExitStack() as stack:
        flags = flags_on(stack.enter_context(Ring()), "overload") if options.cassandra else []
        server = stack.enter_context(running(peer_of("overload", options.tree, sys.executable, flags)))
        if options.cassandra:
            run_window(server, mode="mixed", prefix="warm", batch=options.batch, duration=f"{WARM_UP_S}s")
        clients = max(PEAK_CLIENTS, key=lambda count: measure_peak(server, options, count))
        crowds = [senders for senders in options.senders for _ in range(options.rounds)]
        table.save(parser, [measure(server, options, one, measure_peak(server, options, clients)) for one in crowds])


if __name__ == "__main__":
    main()
