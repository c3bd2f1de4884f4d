"""The CPU that a client spends on a message: `python -m benchmarks.client` prints µs for sending, receiving and
deleting one of 1 KiB, signed, with `cqs.client` and with boto3. The server is another process, whose CPU does not
count."""

from __future__ import annotations

import argparse
import asyncio
import time
from collections.abc import Callable
from typing import Any

import boto3
import uvloop

from cqs.client import AsyncClient, Client
from cqs.testing import Server

_BODY = "x" * 1_024
_MESSAGES = 1_000
_AT_ONCE = 10


def main() -> None:
    argparse.ArgumentParser("python -m benchmarks.client", description=__doc__).parse_args()
    with Server() as server, Client(environ=server.environ) as client:
        environ, url = server.environ, client.create_queue("benchmark")
        sqs = boto3.client(
            "sqs",
            endpoint_url=server.url,
            region_name=environ["AWS_REGION"],
            aws_access_key_id=environ["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=environ["AWS_SECRET_ACCESS_KEY"],
        )
        runs: dict[str, Callable[[], None]] = {
            "boto3, one at a time": lambda: _run_boto3(sqs, url),
            "Client, one at a time": lambda: _run_blocking(client, url),
            "AsyncClient, one at a time": lambda: uvloop.run(_run_async(AsyncClient(environ=environ), url, 1)),
            "boto3, batch calls of ten": lambda: _run_boto3_batches(sqs, url),
            "AsyncClient, ten at once": lambda: uvloop.run(_run_async(AsyncClient(environ=environ), url, _AT_ONCE)),
        }
        for name, run in runs.items():
            started_s = time.process_time()
            run()
            print(f"{name:<28}{(time.process_time() - started_s) / _MESSAGES * 1e6:6.0f} µs a message")


def _run_boto3(sqs: Any, url: str) -> None:
    for _ in range(_MESSAGES):
        sqs.send_message(QueueUrl=url, MessageBody=_BODY)
        (message,) = sqs.receive_message(QueueUrl=url)["Messages"]
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def _run_boto3_batches(sqs: Any, url: str) -> None:
    for _ in range(_MESSAGES // _AT_ONCE):
        sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": str(n), "MessageBody": _BODY} for n in range(_AT_ONCE)])
        messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=_AT_ONCE)["Messages"]
        entries = [{"Id": str(n), "ReceiptHandle": message["ReceiptHandle"]} for n, message in enumerate(messages)]
        sqs.delete_message_batch(QueueUrl=url, Entries=entries)


def _run_blocking(client: Client, url: str) -> None:
    for _ in range(_MESSAGES):
        client.send_message(url, _BODY)
        (message,) = client.receive_message(url)
        client.delete_message(url, message.receipt_handle)


async def _run_async(client: AsyncClient, url: str, at_once: int) -> None:
    async with client:
        for _ in range(_MESSAGES // at_once):
            await asyncio.gather(*(client.send_message(url, _BODY) for _ in range(at_once)))
            messages = await client.receive_message(url, max_number_of_messages=at_once)
            await asyncio.gather(*(client.delete_message(url, message.receipt_handle) for message in messages))


if __name__ == "__main__":
    main()
