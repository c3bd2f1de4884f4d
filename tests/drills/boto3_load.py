"""The drills' load as an application makes it: threads that share one boto3 client, and repeat nothing themselves."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import boto3
from botocore import xform_name
from botocore.exceptions import BotoCoreError, ClientError

from tests.drills.client import Answer, Client
from tests.drills.history import Call, History, Outcome
from tests.drills.load import HELD_S, PROBE_S_MAX, Run

POLL_S, POLLERS = 20, 2
RAISED = "boto3 showed an error"
_THREADS_MAX = 32
_SINGLE = {"SendMessageBatch": "SendMessage", "DeleteMessageBatch": "DeleteMessage"}


class Sdk:
    """One boto3 client with default settings, its connections and its budget of retries. The history gets each attempt
    as a call, and each error that the application sees as unmet. Must be closed."""

    def __init__(self, port: int, history: History) -> None:
        session = boto3.Session("drill", "drill", region_name="us-east-1")
        self._sqs = session.client("sqs", endpoint_url=f"http://127.0.0.1:{port}")
        self._sqs.meta.events.register("response-received", self._note_attempt)
        self._history = history
        self._threads, self._own = ThreadPoolExecutor(_THREADS_MAX), threading.local()

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)
        self._sqs.close()

    async def call(self, action: str, members: dict[str, Any]) -> Answer:
        started_s, queue = time.monotonic(), members.get("QueueUrl", "").rpartition("/")[2]
        content, attempts = await asyncio.get_running_loop().run_in_executor(self._threads, self._run, action, members)
        for ended_s, error in attempts:
            self._history.calls.append(Call(action, started_s, ended_s, not error, error, queue))
            last_s, started_s = started_s, ended_s
        if len(attempts) > 1:
            name = f"calls with {len(attempts)} attempts"
            self._history.told[name] = self._history.told.get(name, 0) + 1
        if shown := content.get("error") or content.get("Failed"):
            self._history.unmet.append(f"{RAISED}: {action} on {queue}: {shown}")
        outcome = Outcome.UNKNOWN if "error" in content else Outcome.DONE
        return Answer(outcome, content, last_s, ended_s, sum(bool(error) for _, error in attempts))

    def _run(self, action: str, members: dict[str, Any]) -> tuple[dict[str, Any], list[tuple[float, str]]]:
        """The result, and the end and error of each attempt."""
        attempts = self._own.attempts = []
        try:
            return getattr(self._sqs, xform_name(action))(**members), attempts
        except (BotoCoreError, ClientError) as error:
            assert attempts, error
            return {"error": str(error)}, attempts

    def _note_attempt(self, exception: Exception | None, response_dict: Any, **_: object) -> None:
        if exception is not None:
            error = repr(exception)
        else:
            error = "" if (status := response_dict["status_code"]) == 200 else f"{status} {response_dict['body']!r}"
        self._own.attempts.append((time.monotonic(), error))


class SdkClient(Client):
    """A batch of one message is a call of its own kind, which takes another way through a server."""

    sdk: Sdk

    async def call(self, action: str, *, wait_s: float = 0, **members: Any) -> Answer:
        if action in _SINGLE and len(members["Entries"]) == 1:
            entry = dict(members.pop("Entries")[0])
            name = entry.pop("Id")
            answer = await self.sdk.call(_SINGLE[action], members | entry)
            if answer.outcome is Outcome.DONE:
                answer.content["Successful"] = [answer.content | {"Id": name}]
        else:
            answer = await self.sdk.call(action, members)
        self.failures += answer.outcome is not Outcome.DONE
        return answer


class SdkRun(Run):
    """All calls go to the first port. Beside the readers, POLLERS each wait on an empty queue of their own, for as long
    as SQS allows."""

    async def create(self, **attributes: str) -> None:
        self.sdk, self._woken = Sdk(self.ports()[0], self.history), dict[str, asyncio.Event]()
        await super().create(**attributes)
        for number in range(POLLERS):
            answer = await self.sdk.call("CreateQueue", {"QueueName": f"idle{number}"})
            self._woken[answer.content["QueueUrl"]] = asyncio.Event()

    async def read(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for url in self._woken:
                tasks.create_task(self._poll(url))
            await super().read()
            for url in self._woken:
                await self.sdk.call("SendMessage", {"QueueUrl": url, "MessageBody": "the end"})

    async def wake_pollers(self) -> None:
        """Each must get a message, so no poll that a fault has cut may still take one. Their next calls have all their
        attempts again."""
        for url, woken in self._woken.items():
            woken.clear()
            await self.sdk.call("SendMessage", {"QueueUrl": url, "MessageBody": "wake up"})
            await asyncio.wait_for(woken.wait(), PROBE_S_MAX)

    def close(self) -> None:
        self.sdk.close()

    async def _poll(self, url: str) -> None:
        members = {"QueueUrl": url, "WaitTimeSeconds": POLL_S, "VisibilityTimeout": HELD_S}
        while not self._is_over:
            if (await self.sdk.call("ReceiveMessage", members)).content.get("Messages"):
                self._woken[url].set()

    def _client(self, producer: str = "", port: int = 0) -> Client:
        client = SdkClient(self.ports, self.history, self._rng)
        client.sdk = self.sdk
        return client
