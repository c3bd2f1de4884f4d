"""What a call costs if it goes through the standby of a pair:

    python -m benchmarks.forwarding        # needs postgresql and haproxy

One client sends messages of 1 KiB one after another, in turn to the active server and to the standby.
"""

from __future__ import annotations

import argparse
import statistics
import time

from cqs.client import Client
from deploy.pair.pair import Pair

SENDS, WARM_UP = 4_000, 200


def main() -> None:
    argparse.ArgumentParser("python -m benchmarks.forwarding", description=__doc__).parse_args()
    with Pair() as pair, Client(pair.servers[0].endpoint) as active, Client(pair.servers[1].endpoint) as standby:
        url, times_ms = standby.create_queue("forwarded"), {active: list[float](), standby: list[float]()}
        for _ in range(WARM_UP + SENDS):
            for client, own in times_ms.items():
                began_s = time.perf_counter()
                client.send_message(url, "x" * 1_024)
                own.append((time.perf_counter() - began_s) * 1_000)
    for name, client in (("direct", active), ("forwarded", standby)):
        cuts = statistics.quantiles(times_ms[client][WARM_UP:], n=100)
        print(f"{name:10} median {cuts[49]:.2f} ms   p99 {cuts[98]:.2f} ms")


if __name__ == "__main__":
    main()
