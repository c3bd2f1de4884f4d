"""The same job in each library. A module is imported by the library's worker, and run as the producer.

The peers' modules run in their own environments, so this package imports nothing of CQS.
"""

from __future__ import annotations

import asyncio
import functools
import os
import sys
from collections.abc import Awaitable, Callable, Iterator

BROKER = os.environ["BENCH_BROKER"]
_SENDERS = int(os.environ["BENCH_SENDERS"])


def count_job() -> None:
    """Appends a byte to this process's file; the benchmark watches the files' sizes."""
    os.write(_open_tally(os.getpid()), b".")


@functools.cache
def _open_tally(pid: int) -> int:
    return os.open(f"{os.environ['BENCH_TALLIES']}/{pid}", os.O_WRONLY | os.O_CREAT | os.O_APPEND)


def produce(enqueue: Callable[[], object]) -> None:
    """Enqueues as many jobs as each line of the standard input says."""
    for line in sys.stdin:
        for _ in range(int(line)):
            enqueue()


async def produce_concurrently(enqueue: Callable[[int], Awaitable[object]]) -> None:
    """As `produce`, from several tasks. `enqueue` gets the job's number."""

    async def send(numbers: Iterator[int]) -> None:
        for number in numbers:
            await enqueue(number)

    while line := await asyncio.to_thread(sys.stdin.readline):
        numbers = iter(range(int(line)))
        await asyncio.gather(*(send(numbers) for _ in range(_SENDERS)))
