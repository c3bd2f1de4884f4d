"""The app that test_command.py runs. Its jobs write what they do to the file `events`."""

import asyncio
import os
import time
from pathlib import Path

from cqs.consumer import App

app = App(pool="jobs")


def record(event: str, number: int) -> None:
    with open("events", "a") as file:
        file.write(f"{event} {number} {os.getpid()}\n")


@app.task(retries=100)
async def brief(number: int) -> None:
    record("started", number)
    await asyncio.sleep(0.02)
    record("done", number)


@app.task
def wait_for_file(number: int) -> None:
    record("started", number)
    while not Path(f"go-{number}").exists():
        time.sleep(0.01)
    record("done", number)
