"""A pair on PostgreSQL against SQLite, pgmq, RabbitMQ and the cluster, in rounds in which they take turns.

The load: 10 queues, each with two senders and two receivers; 1 KiB, one message a call. A message counts when it has
been sent, received and deleted. docs/design/benchmarks.md describes the columns and most contestants.

In `pair-1ms`, a proxy adds at least a millisecond to each round trip to the database. `cluster` is that of `make
cluster`. The FIFO rows have 101 groups. All contestants run throughout, so an idle cluster lowers the others' rates.
"""

from collections.abc import Mapping, Sequence
from statistics import median

from benchmarks import markdown, table
from benchmarks.fleet import say
from benchmarks.replicated.contestants import CONTESTANTS, PARTS, Deployments, Measure, Window
from benchmarks.running import stop_on_signals


def run_rounds(contestants: Mapping[str, Measure], rounds: int, seconds: float) -> dict[str, list[Window]]:
    """Every second round goes in reverse, so that a drift of the machine favours nobody."""
    windows: dict[str, list[Window]] = {name: [] for name in contestants}
    for number in range(rounds):
        for name in reversed(windows) if number % 2 else windows:
            windows[name].append(window := contestants[name](seconds))
            say(f"round {number + 1}, {name}: {window.messages_per_s:,.0f} messages/s")
    return windows


def summarize(windows: Mapping[str, Sequence[Window]]) -> list[table.Row]:
    """Medians of the rounds. A FIFO row is compared with FIFO rows only."""

    def divide(dividend: str, divisor: str) -> str:
        if dividend == divisor or not {dividend, divisor} <= windows.keys():
            return ""
        rounds = zip(windows[dividend], windows[divisor], strict=True)
        return f"{median(one.messages_per_s / other.messages_per_s for one, other in rounds):.2f}"

    rows: list[table.Row] = []
    for name, found in windows.items():
        rates, suffix = [one.messages_per_s for one in found], "-fifo" if name.endswith("-fifo") else ""
        rows.append(
            {
                "server": name,
                "messages/s": round(median(rates)),
                "range": f"{min(rates):,.0f} to {max(rates):,.0f}",
                "pair ÷ this": divide(f"pair{suffix}", name),
                "this ÷ sqlite": divide(name, f"sqlite{suffix}"),
                "sends/s": round(median(one.sends_per_s for one in found)),
                **{f"{part} µs": round(median(one.cpu_us.get(part, 0) for one in found)) or "" for part in PARTS},
            }
        )
    return rows


def main() -> None:
    parser = table.build_parser("replicated", __doc__)
    parser.add_argument("--servers", nargs="+", choices=CONTESTANTS, default=list(CONTESTANTS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=4.0, help="of each window (default: %(default)s)")
    parser.add_argument("--warm-up", type=float, default=120.0, help="most seconds for Cassandra (default: 120)")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) <= 0:
        parser.error("--rounds and --seconds are more than 0")
    stop_on_signals()
    with Deployments(options.warm_up) as deployments:
        contestants = {name: start(deployments) for name, start in CONTESTANTS.items() if name in options.servers}
        rows = summarize(run_rounds(contestants, options.rounds, options.seconds))
    table.save(
        parser, rows, ", ".join(deployments.versions), windows=table.describe_rounds(options.rounds, options.seconds)
    )
    print(f"\n{markdown.format_rows(rows)}")


if __name__ == "__main__":
    main()
