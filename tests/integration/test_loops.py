"""Breaks and hangs each loop that the source declares, in servers of this process, and reads their /ready."""

import ast
import asyncio
import base64
import contextlib
import secrets
from dataclasses import replace
from functools import partial

import aiohttp
import pytest

from cqs.config import load
from cqs.server.main import serve
from cqs.server.runtime import standby
from cqs.server.runtime.signals import Shutdown
from cqs.server.runtime.sockets import open_sockets
from cqs.server.runtime.tls import load_certificate
from cqs.store.sqlite import catalog
from cqs.util import failures
from cqs.util.aio import cancel_all, wait_for_any
from cqs.util.clock import SystemClock
from cqs.util.loops import DONE, Loop, Sleep
from tests.check_loops import list_server_sources
from tests.support.cassandra_server import options_of, to_flags
from tests.support.issuer import Issuer
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres
from tests.support.receiver import Receiver
from tests.support.tls import certificate
from tests.support.waiting import WAIT_S_MAX, until

pytestmark = pytest.mark.slow

PLACES = {
    "pair": (
        *("api/forwarding/", "auth/", "telemetry/changes/", "store/postgres/", "store/risk_watch"),
        *("server/runtime/gateway", "server/runtime/standby", "server/runtime/tls"),
    ),
    "cluster": (
        *("cache/redis/", "node/heartbeat", "server/runtime/redis_process", "store/cassandra/"),
        *("coherence/state/dirty_marks", "coherence/retries/replaced_copies", "coherence/recovery/sweep"),
    ),
    "one server": ("",),
}
"""A loop is tried in the first set-up that names its file."""
PLACE_BY_NAME = {"slow revisibility": "cluster"}
"""The loops that run elsewhere than the others of their file."""


def list_declared(place):
    """Returns the names of the loops that are tried in this set-up."""
    places = {
        ast.literal_eval(node.args[0]): next(
            one for one, paths in PLACES.items() if source.path.removeprefix("cqs/").startswith(paths)
        )
        for source in list_server_sources()
        if "Loop(" in source.text
        for node in source.nodes
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "Loop"
    }
    return {name for name, one in (places | PLACE_BY_NAME).items() if one == place}


class Victim:
    """Stands between a loop's supervisor and its step and clock. A planted fault interrupts the step or the pause."""

    def __init__(self, loop, is_kept):
        self.loop, self.failures, self._is_kept = loop, failures.find_failures(), is_kept
        self._fault, self._changed = "", asyncio.Event()

    def plant(self, fault):
        self._fault = fault
        self._changed.set()
        self._changed = asyncio.Event()
        if self.loop.wake is not None:
            self.loop.wake.set()

    async def sleep(self, duration_s):
        await (asyncio.sleep(0.001) if self._fault else self._race(partial(self.loop.clock.sleep, duration_s)))

    async def step(self):
        while True:
            if self._fault == "break":
                raise ValueError("planted")
            if self._fault == "hang":
                await self._hang()
            elif not (step := await self._race(self.loop.step)).cancelled():
                return Sleep(3_600) if step.result() == DONE and self._is_kept(self.loop) else step.result()

    async def _hang(self):
        """Spares the test the time for which a step may be silent."""
        run = failures._run.get()
        run.step_s_max = 0
        failures.report_progress()
        await self._changed.wait()
        run.step_s_max = self.loop.step_s_max
        failures.report_progress()

    async def _race(self, work):
        async def run():
            result = work()
            return await result if hasattr(result, "__await__") else result

        task, change = asyncio.create_task(run()), asyncio.create_task(wait_for_any(self._changed))
        try:
            await asyncio.wait((task, change), return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_all((task, change))
        return task


class Servers(contextlib.AsyncExitStack):
    """Starts servers whose loops are victims. A loop whose work is done stays, unless something waits for its end."""

    def __init__(self, monkeypatch, folder):
        super().__init__()
        self._folder, self._victims, self._urls, self._stops = folder, [], {}, []
        run_unharmed = Loop.run

        async def run(loop):
            self._victims.append(victim := Victim(loop, self._is_kept))
            try:
                await run_unharmed(replace(loop, step=victim.step, clock=victim))
            finally:
                self._victims.remove(victim)

        monkeypatch.setattr(Loop, "run", run)
        monkeypatch.setattr(failures, "LASTING_S", 0)

    def _is_kept(self, loop):
        return loop.name not in ("election", "term renewal") and not any(one.requested.is_set() for one in self._stops)

    async def start(self, name, **settings):
        """Returns the URL of a new server with a journal."""
        own = {"port": 0, "data_dir": str(self._folder / name), "journal": "full"}
        loaded, stop, started = load(own | settings, {}), Shutdown(), asyncio.Future()

        def on_serving(_, banner):
            self._urls[failures.find_failures()] = banner.endpoint
            if not started.done():
                started.set_result(banner.endpoint)

        listening = loaded.config.listening
        sockets = [self.enter_context(one) for one in open_sockets(listening, is_checked=False)]
        serving = asyncio.create_task(
            serve(loaded, sockets, load_certificate(listening), SystemClock(), stop, on_serving)
        )
        self._stops.append(stop)
        self.push_async_callback(asyncio.wait_for, serving, WAIT_S_MAX)
        self.callback(stop.requested.set)
        await asyncio.wait([serving, started], return_when=asyncio.FIRST_COMPLETED)
        return started.result() if started.done() else serving.result()

    async def try_each(self, place, give_work=None):
        """Demands that each fault of each loop turns /ready red without refusing calls, and that its end turns it
        green. `give_work` ends the steps that wait for work."""
        declared = list_declared(place)
        await until(lambda: declared <= {one.loop.name for one in self._victims})
        session = await self.enter_async_context(aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False)))

        async def wait_for_ready(victim, is_red):
            async with asyncio.timeout(WAIT_S_MAX):
                while True:
                    async with session.get(f"{self._urls[victim.failures]}/ready") as answer:
                        state = await answer.json()
                    troubles = [one for one in state.get("troubles", ()) if f"({victim.loop.name})" in one]
                    if bool(troubles) == is_red:
                        assert answer.status == 200 or state["role"] == "standby", state
                        return troubles
                    await asyncio.sleep(0.005)

        for name in sorted(declared):
            victim = next(one for one in self._victims if one.loop.name == name)
            for fault, reason in ("hang", "It hangs"), ("break", "unexpected ValueError"):
                print(f"{fault}: {name}")
                victim.plant(fault)
                (trouble,) = await wait_for_ready(victim, is_red=True)
                assert trouble.count(f"{victim.loop.effect} Background work keeps failing ({name}): {reason}") == 1
                victim.plant("")
                if give_work:
                    await give_work()
                await wait_for_ready(victim, is_red=False)


async def test_each_loop_of_one_server(monkeypatch, tmp_path):
    monkeypatch.setattr(catalog, "list_history_ids", lambda _: {1})  # Only such a file is checked in the background.
    (tmp_path / "uploads").mkdir()
    async with Servers(monkeypatch, tmp_path) as servers:
        receiver = servers.enter_context(Receiver())
        url = await servers.start("one", journal_url=str(tmp_path / "uploads"))
        session = await servers.enter_async_context(aiohttp.ClientSession(url))

        async def call(**request):
            async with session.post("/", **request) as answer:
                assert answer.status == 200, await answer.text()

        async def sqs(action, **members):
            await call(json=members, headers={"X-Amz-Target": f"AmazonSQS.{action}"})

        async def sns(action, **members):
            await call(data={"Action": action, "Version": "2010-03-31"} | members)

        topic, queue = "arn:aws:sns:us-east-1:000000000000:news", "arn:aws:sqs:us-east-1:000000000000:"
        await sns("CreateTopic", Name="news")
        await sns("Subscribe", TopicArn=topic, Protocol="http", Endpoint=f"{receiver.url}/news")
        await until(lambda: receiver.confirmed)
        await sqs("CreateQueue", QueueName="dead")
        policy = f'{{"deadLetterTargetArn": "{queue}dead", "maxReceiveCount": 1}}'
        await sqs("CreateQueue", QueueName="jobs", Attributes={"RedrivePolicy": policy})
        await sqs("SendMessage", QueueUrl=f"{url}/000000000000/dead", MessageBody="tea")
        await sqs("StartMessageMoveTask", SourceArn=f"{queue}dead", DestinationArn=f"{queue}jobs")

        await servers.try_each("one server", partial(sns, "Publish", TopicArn=topic, Message="tea"))


@pytest.fixture
def postgres():
    with run_postgres() as host:
        yield f"postgresql://postgres@/postgres?host={host}"


@needs("pg_ctlcluster")
async def test_each_loop_of_a_pair(monkeypatch, tmp_path, postgres):
    wait_for_term = standby.wait_for_term
    monkeypatch.setattr(standby, "wait_for_term", lambda *given, **_: wait_for_term(*given, has_intents=True))
    certificate(str(tmp_path / "tls"))
    settings = {
        "postgres": postgres,
        "auth": "signed",
        "master_key": base64.b64encode(secrets.token_bytes(32)).decode(),
        "tls_cert": str(tmp_path / "tls.pem"),
        "tls_key": str(tmp_path / "tls.pem"),
    }
    async with Servers(monkeypatch, tmp_path) as servers:
        issuer = servers.enter_context(Issuer())
        for name in "ab":
            await servers.start(name, oidc_issuers=[issuer.url], **settings)

        await servers.try_each("pair")


@needs("java", "mvn", "redis-server")
async def test_each_loop_of_a_cluster(monkeypatch, tmp_path, cassandra_ring):
    from cqs.store.cassandra import schema
    from cqs.store.cassandra.driver.breaker import Breaker

    build_breaker, breakers = Breaker.__init__, []
    monkeypatch.setattr(
        Breaker, "__init__", lambda *given, **named: breakers.append(given[0]) or build_breaker(*given, **named)
    )
    keyspace = options_of(cassandra_ring, f"loops_{secrets.token_hex(4)}")
    await schema.apply(keyspace, {})
    flags = to_flags(keyspace)
    settings = {flag[2:].replace("-", "_"): value for flag, value in zip(flags[::2], flags[1::2], strict=True)}
    async with Servers(monkeypatch, tmp_path) as servers:
        await servers.start("node", redis="spawn", retry_dedup="on", **settings)
        breakers[-1].unanswered(0, 0)  # Only an open breaker probes.
        breakers[-1].answered()

        await servers.try_each("cluster")
