"""Counts the machine instructions that a server spends on one message, with valgrind's callgrind:

    python -m benchmarks.instructions [--workload fifo] [--batch 10] [--user restricted] [--against f086ad4]
                                      [--role] [--python-calls] [FLAG OF cqs serve ...]

Forty connections send, receive and delete messages of 1 KiB on ten queues, with the headers of boto3. The server is
paused while they write, so it finds the same requests waiting however busy the machine is, and the count repeats within
about 2 %. Each stage's figure is the least of several slices, since work that a timer starts only adds to it.

standard, fifo, pool  ten queues of that kind; in the last two, every message has a group of its own
fifo-queues           as fifo, with two connections a queue
long-polls            eight receives wait on each queue, and two connections send; receives count under "send". A long
                      wait costs more, and valgrind can make all of them long, so compare with --python-calls
many                  every send wakes a standard queue that was idle, as most are among 100,000
fan-out, envelopes    a topic with 20 queues, raw or in envelopes; figures are for a copy, and `--batch` is 10

`--python-calls` counts calls of Python functions instead, in seconds and without valgrind. A coroutine counts each time
that it is resumed.

Counted is the main process, which limits a server's throughput; not the kernel, and not SQLite's writer process.
Compare only counts of one Python build: `--against` also counts a commit, with the same interpreter and libraries.
"""

import argparse
import http.client
import itertools
import json
import pstats
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

from joserfc import jwk, jwt

from benchmarks import proc
from benchmarks.boto_requests import KINDS, build_request
from benchmarks.downloads import ROOT, extract_commit
from benchmarks.running import free_port, stop_on_signals
from cqs.client.signer import Keys
from deploy.cluster.process import is_answering

STAGES = ("send", "receive", "delete")
CONNECTIONS, QUEUES, SLICES, ROUNDS = 40, 10, 3, 30
SUBSCRIBERS = 20
_TOPIC_WORKLOADS = ("fan-out", "envelopes")
POLLERS = 80
_KINDS = KINDS | {"fifo-queues": KINDS["fifo"]}
_CONNECTIONS = {"fifo-queues": 2 * QUEUES, "long-polls": 2 * QUEUES}
WORKLOADS = (*_KINDS, "long-polls", "many", *_TOPIC_WORKLOADS)
_WARM_UP_ROUNDS = 3
_BODY = "x" * 1_024
_TIMEOUT_S = 300
_KEYS = Keys("AKIABENCHMARK", "the-secret-of-the-benchmark")
_ISSUER, _SUBJECT = "https://issuer.example.org", "system:serviceaccount:shop:billing"
_USERS = {
    "unrestricted": 'role = "administrator"\n',
    "restricted": 'create = ["q*"]\nsend = ["q*"]\nreceive = ["q*"]\n',
}


class Clients:
    """The connections to one server, which call in lockstep."""

    def __init__(
        self,
        server: subprocess.Popen[bytes],
        links: Sequence[socket.socket],
        batch: int,
        workload: str,
        keys: Keys = _KEYS,
    ) -> None:
        self._keys = keys
        self._server, self._links, self._batch, self._workload = server, links, batch, workload
        self._sent: list[list[Any]] = []
        self._received: list[tuple[list[Any], list[Any]]] = []
        self._numbers = itertools.count()
        if workload == "many":
            rounds = range(_WARM_UP_ROUNDS + SLICES * (ROUNDS // batch))
            urls = [self._create_queues([f"q{turn}-{place}" for place in self._all]) for turn in rounds]
        else:
            queues = SUBSCRIBERS if workload in _TOPIC_WORKLOADS else QUEUES
            urls = [self._create_queues([f"q{place % queues}" for place in self._all])]
        self._urls = itertools.cycle(urls)
        self._topic = self._create_topic(urls[0][:SUBSCRIBERS]) if workload in _TOPIC_WORKLOADS else ""

    @property
    def _all(self) -> range:
        return range(len(self._links))

    def _create_queues(self, names: Sequence[str]) -> list[Any]:
        kind = _KINDS.get(self._workload, KINDS["standard"])
        return self._call("CreateQueue", [kind.describe_queue(name, VisibilityTimeout="900") for name in names])

    def _create_topic(self, urls: Sequence[dict[str, Any]]) -> str:
        (created,) = self._exchange([_build_sns_request("CreateTopic", Name="q-topic")])
        topic: str = re.findall(r"<TopicArn>(.*?)<", created.decode())[0]
        is_raw = json.dumps(self._workload == "fan-out")
        raw = {"Attributes.entry.1.key": "RawMessageDelivery", "Attributes.entry.1.value": is_raw}
        for answer in self._call("GetQueueAttributes", [url | {"AttributeNames": ["QueueArn"]} for url in urls]):
            arn = answer["Attributes"]["QueueArn"]
            self._exchange([_build_sns_request("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=arn, **raw)])
        return topic

    def send(self) -> None:
        self._sent.append(urls := next(self._urls))
        if self._topic:
            calls = range(len(self._links) * self._batch // SUBSCRIBERS)
            self._exchange([_build_sns_request("Publish", TopicArn=self._topic, Message=_BODY) for _ in calls])
            return
        describe = _KINDS.get(self._workload, KINDS["standard"]).describe_message
        entries = [[describe(_BODY, str(next(self._numbers))) for _ in range(self._batch)] for _ in self._all]
        self._call_with("SendMessage", urls, entries)

    def receive(self) -> None:
        urls = self._sent.pop(0)
        answers = self._call("ReceiveMessage", [url | {"MaxNumberOfMessages": self._batch} for url in urls])
        assert all(len(answer["Messages"]) == self._batch for answer in answers), "a receive came short"
        self._received.append((urls, [answer["Messages"] for answer in answers]))

    def delete(self) -> None:
        urls, held = self._received.pop(0)
        entries = [[{"ReceiptHandle": one["ReceiptHandle"]} for one in each] for each in held]
        self._call_with("DeleteMessage", urls, entries)

    def _call_with(self, action: str, urls: Sequence[Any], entries: Sequence[Sequence[dict[str, Any]]]) -> None:
        """Each connection calls the action with its one entry, or the batch action with several."""
        if self._batch == 1:
            inputs = [each[0] for each in entries]
        else:
            action += "Batch"
            inputs = [{"Entries": [one | {"Id": str(place)} for place, one in enumerate(each)]} for each in entries]
        answers = self._call(action, [url | members for url, members in zip(urls, inputs, strict=True)])
        assert not any(answer.get("Failed") for answer in answers), answers

    def _call(self, action: str, inputs: Sequence[dict[str, Any]]) -> list[Any]:
        answers = self._exchange([build_request(action, self._keys, **members) for members in inputs])
        return [json.loads(answer or b"{}") for answer in answers]

    def _exchange(self, requests: Sequence[bytes]) -> list[bytes]:
        links = self._links[: len(requests)]
        self._write(links, requests)
        return [read_answer(link) for link in links]

    def _write(self, links: Sequence[socket.socket], requests: Sequence[bytes]) -> None:
        self._server.send_signal(signal.SIGSTOP)
        for link, request in zip(links, requests, strict=True):
            link.sendall(request)
        self._server.send_signal(signal.SIGCONT)


class WaitingClients(Clients):
    """Further connections wait in long polls, and each polls again when it has got messages."""

    def begin_polls(self, links: Sequence[socket.socket]) -> None:
        self._pollers = dict(zip(links, itertools.cycle(next(self._urls))))
        self._poll(links)

    def send(self) -> None:
        super().send()
        held: dict[socket.socket, list[Any]] = {}
        while len(held) < len(self._links):
            ready, _, _ = select.select(list(self._pollers), [], [], _TIMEOUT_S)
            assert ready, "no receive was answered"
            for link in ready:
                if messages := json.loads(read_answer(link)).get("Messages"):
                    held[link] = messages
                else:
                    self._poll([link])
        self._received.append(([self._pollers[link] for link in held], list(held.values())))
        self._poll(list(held))

    def receive(self) -> None:
        """That is a part of `send`."""

    def _poll(self, links: Sequence[socket.socket]) -> None:
        options = {"MaxNumberOfMessages": self._batch, "WaitTimeSeconds": 20}
        self._write(
            links, [build_request("ReceiveMessage", self._keys, **self._pollers[link], **options) for link in links]
        )


def _build_sns_request(action: str, **parameters: str) -> bytes:
    body = urlencode({"Action": action, "Version": "2010-03-31", **parameters}).encode()
    head = {"Host": "127.0.0.1:9324", "Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
    head |= {"amz-sdk-invocation-id": str(uuid.uuid4()), "amz-sdk-request": "attempt=1"}
    head |= {"Content-Length": str(len(body))}
    lines = "".join(f"{name}: {value}\r\n" for name, value in head.items())
    return f"POST / HTTP/1.1\r\n{lines}\r\n".encode() + body


def read_answer(link: socket.socket) -> bytes:
    with http.client.HTTPResponse(link) as response:
        response.begin()
        body = response.read()
    assert response.status == 200, body
    return body


class Callgrind:
    """Counts instructions, and writes its profiles to `folder`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def build_command(self) -> list[str]:
        """What stands for `cqs`."""
        flags = ["-q", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={self.folder}/profile"]
        return ["valgrind", *flags, sys.executable, "-m", "cqs"]

    def end_slice(self, server: subprocess.Popen[bytes], number: int) -> None:
        """Slice 0 is not counted."""
        command = "--dump" if number else "--instr=on"
        subprocess.run(["callgrind_control", command, str(server.pid)], check=True, capture_output=True)

    def read_total(self, number: int) -> int:
        (total,) = re.findall(r"(?m)^totals: (\d+)", (self.folder / f"profile.{number}").read_text())
        return int(total)


class CallCounter(Callgrind):
    """Counts calls of Python functions instead."""

    def build_command(self) -> list[str]:
        return [sys.executable, str(ROOT / "benchmarks/call_counter.py"), str(self.folder)]

    def end_slice(self, server: subprocess.Popen[bytes], number: int) -> None:
        server.send_signal(signal.SIGPROF)
        deadline_s = time.monotonic() + _TIMEOUT_S
        while not (self.folder / f"profile.{number}").exists():
            if server.poll() is not None or time.monotonic() > deadline_s:
                sys.exit("The server wrote no profile.")
            time.sleep(0.02)

    def read_total(self, number: int) -> int:
        return int(vars(pstats.Stats(str(self.folder / f"profile.{number}")))["total_calls"])


def count(
    source: Path, counter: Callgrind, workload: str, batch: int, flags: Sequence[str], token: str = ""
) -> dict[str, int]:
    """The count for one message by stage, of the code in `source`. With `token`, the clients assume a role."""
    with serve(source, counter, flags) as (server, port), ExitStack() as stack:

        def connect(count: int) -> list[socket.socket]:
            return [
                stack.enter_context(socket.create_connection(("127.0.0.1", port), _TIMEOUT_S)) for _ in range(count)
            ]

        links, rounds = connect(_CONNECTIONS.get(workload, CONNECTIONS)), ROUNDS // batch
        keys = _assume_role(port, token) if token else _KEYS
        clients = (WaitingClients if workload == "long-polls" else Clients)(server, links, batch, workload, keys)
        if isinstance(clients, WaitingClients):
            clients.begin_polls(connect(POLLERS))
        for stage in STAGES * _WARM_UP_ROUNDS:  # Python specializes code that has run a few times.
            getattr(clients, stage)()
        wait_until_idle(server)
        counter.end_slice(server, 0)
        for number, stage in enumerate(STAGES * SLICES, 1):
            for _ in range(rounds):
                getattr(clients, stage)()
            counter.end_slice(server, number)
    totals = [counter.read_total(number + 1) for number in range(len(STAGES) * SLICES)]
    messages = rounds * len(links) * batch
    return {stage: round(min(totals[place :: len(STAGES)]) / messages) for place, stage in enumerate(STAGES)}


@contextmanager
def serve(source: Path, counter: Callgrind, flags: Sequence[str]) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Runs the server of `source` under the counter, and yields its process and port once it is ready."""
    port, log = free_port(), counter.folder / "log"
    arguments = ["serve", f"--port={port}", f"--data-dir={counter.folder}/data", *flags]
    with log.open("wb") as output:
        server = subprocess.Popen([*counter.build_command(), *arguments], cwd=source, stdout=output, stderr=output)
    try:
        deadline_s = time.monotonic() + _TIMEOUT_S
        while not _is_ready(port):
            if server.poll() is not None or time.monotonic() > deadline_s:
                sys.exit(f"The server did not start:\n{log.read_text()}")
            time.sleep(0.2)
        yield server, port
    finally:
        server.kill()
        server.wait()


def _declare_user(kind: str, path: Path) -> list[str]:
    """Writes a users file, and returns the flags of a server that checks the calls as those of its user."""
    path.touch(0o600)
    keys = f'keys = [{{ id = "{_KEYS.key_id}", secret = "{_KEYS.secret}" }}]'
    path.write_text(f'[[user]]\nname = "benchmark"\n{keys}\n{_USERS[kind]}')
    return ["--auth=signed", f"--users-file={path}"]


def _add_trust(users_file: Path, keys_file: Path) -> str:
    """Makes the file's user a role, writes the keys of the issuer that it trusts, and returns a token."""
    key = jwk.ECKey.generate_key(auto_kid=True)
    keys_file.write_text(json.dumps({"keys": [key.as_dict(private=False)]}))
    with users_file.open("a") as file:
        file.write(f'trust = [{{ issuer = "{_ISSUER}", audience = "cqs", subjects = ["{_SUBJECT}"] }}]')
    claims = {"iss": _ISSUER, "aud": "cqs", "sub": _SUBJECT, "exp": int(time.time()) + 3_600}
    return jwt.encode({"alg": "ES256", "kid": key.kid}, claims, key)


def _assume_role(port: int, token: str) -> Keys:
    form = {"Action": "AssumeRoleWithWebIdentity", "RoleArn": "arn:aws:iam::000000000000:role/benchmark"}
    form |= {"RoleSessionName": f"botocore-session-{int(time.time())}", "WebIdentityToken": token}
    with urlopen(f"http://127.0.0.1:{port}/", urlencode(form).encode(), _TIMEOUT_S) as answer:
        return Keys(*re.findall(r"<(?:AccessKeyId|SecretAccessKey|SessionToken)>(.*?)<", answer.read().decode()))


def _is_ready(port: int) -> bool:
    """A probe with a query waits for the parts that are loaded after the start, which must not be counted."""
    return is_answering(f"http://127.0.0.1:{port}/ready?loaded")


def wait_until_idle(server: subprocess.Popen[bytes]) -> None:
    """After its start, a server compiles the console's pages."""
    before_s = 0.0
    for _ in range(_TIMEOUT_S):
        used_s = proc.usage([server.pid]).cpu_s
        if used_s - before_s < 0.2:
            return
        before_s = used_s
        time.sleep(1)


def main() -> None:
    stop_on_signals()
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.instructions",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("--workload", choices=WORKLOADS, default="standard")
    parser.add_argument("--python-calls", action="store_true", help="count calls of Python functions")
    parser.add_argument("--batch", type=int, choices=range(1, 11), metavar="N", help="messages in a call")
    parser.add_argument("--user", choices=_USERS, help="check signatures, of a user without or with a policy")
    parser.add_argument("--role", action="store_true", help="with --user, sign with temporary credentials")
    parser.add_argument("--against", metavar="COMMIT", help="also count this commit, and print the ratios")
    parser.add_argument(
        "--keep", type=Path, metavar="FOLDER", help="keep the profiles, for callgrind_annotate or pstats"
    )
    options, flags = parser.parse_known_args()
    is_topic = options.workload in _TOPIC_WORKLOADS
    if is_topic and (options.user or options.batch not in (None, 10)):
        parser.error("a topic is counted without --user, and with --batch 10")
    if options.role and not options.user:
        parser.error("--role needs --user")
    batch = options.batch or (10 if is_topic else 1)
    if not options.python_calls and shutil.which("valgrind") is None:
        sys.exit("This needs valgrind: apt install valgrind")
    if options.keep:
        try:
            options.keep.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            parser.error(f"--keep: {options.keep} can't be made a folder: {error.strerror}")
    with tempfile.TemporaryDirectory() as temporary:
        if options.user:
            flags = [*_declare_user(options.user, Path(temporary, "users.toml")), *flags]
        token, keys_file = "", Path(temporary, "keys.json")
        if options.role:
            token = _add_trust(Path(temporary, "users.toml"), keys_file)
            flags.append(f"--oidc-issuers={_ISSUER} keys={keys_file}")
        sources = {"this tree": ROOT}
        if options.against:
            sources[options.against] = extract_commit(options.against, Path(temporary, "source"))
        print(f"Python {sys.version.split()[0]:<12}", *(f"{title:>9}" for title in (*STAGES, "in all")))
        rows = []
        for name, source in sources.items():
            folder = Path(tempfile.mkdtemp(dir=options.keep or temporary)).absolute()
            counter = CallCounter(folder) if options.python_calls else Callgrind(folder)
            by_stage = count(source, counter, options.workload, batch, flags, token).values()
            rows.append([*by_stage, sum(by_stage)])
            print(f"{name:<19}", *(f"{figure:>9,}" for figure in rows[-1]), flush=True)
        if options.against:
            print(f"{'ratio':<19}", *(f"{new / old if old else 1:>9.2f}" for new, old in zip(*rows, strict=True)))


if __name__ == "__main__":
    main()
