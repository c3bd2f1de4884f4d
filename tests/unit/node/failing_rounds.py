"""Runs rounds of the search for messages that keep failing."""

from contextlib import suppress

from cqs.errors import CacheUnavailable
from cqs.node import failing, statistics
from cqs.node.build import build_failure_finder
from cqs.service import revisibility
from cqs.telemetry.metrics.declarations import QUEUE_FAILING
from tests.support.engine import no_pause, sleeping
from tests.unit.node.watching import MINUTE_MS

ROUND_MS = round(1_000 * failing.CHECK_S)


async def check(bench) -> dict[str, float]:
    """Makes a round, and returns the gauge by queue."""
    await sleeping(bench.engine, no_pause, build_failure_finder(bench.engine).step())
    return {name: count for (_, name), count in (await statistics.snapshot(bench.engine)).gauges[QUEUE_FAILING].items()}


async def run(bench, minutes, consume=None) -> list[dict[str, float]]:
    """Lets time pass, with a call of `consume` before each round. Returns the gauge after each."""
    seen = []
    for _ in range(round(minutes * MINUTE_MS / ROUND_MS)):
        with suppress(CacheUnavailable):
            await revisibility.step(bench.engine)
        if consume:
            await consume()
        bench.clock.advance_ms(ROUND_MS)
        seen.append(await check(bench))
    return seen
