"""`cqs tenants`, `cqs move-tenant`, and the export of a pool, with two servers on real sockets."""

import asyncio
import itertools
from contextlib import closing

import pytest

from cqs.cli.commands.endpoint import client_of
from cqs.cli.transfer import migration, tenant_move
from cqs.client import Client
from cqs.errors import CqsError
from cqs.model import ids, limits
from cqs.model.queue import QueueName
from cqs.model.sharding.shard import shard_of
from tests.compat.pool_sample import HOUR_MS, build_attributes
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.unit.cli.commands.running import Killed

_call = Client.call


class Pool:
    """A pool as a test sees it; its calls are never interrupted."""

    def __init__(self, shell, name):
        self.shell, self.name = shell, name
        self.endpoint = f"http://127.0.0.1:{shell.node.door.port}"
        self.url = f"{self.endpoint}/{shell.account}/{name}"

    @classmethod
    async def create(cls, shell, name="jobs"):
        await shell.text("create", name, "-t", "cqs:pool=true")
        return cls(shell, name)

    async def call(self, action, **members):
        def call():
            keys = {"AWS_ACCESS_KEY_ID": self.shell.account, "AWS_SECRET_ACCESS_KEY": "any"}
            with closing(client_of(self.endpoint, keys)) as client:
                return _call(client, action, QueueUrl=self.url, **members)

        return await asyncio.to_thread(call)

    async def send(self, zone, body, **values):
        attributes = build_attributes(**values)
        sent = await self.call("SendMessage", MessageBody=body, MessageGroupId=zone, MessageAttributes=attributes)
        return sent["MessageId"]

    async def receive(self):
        return (await self.call("ReceiveMessage", MessageSystemAttributeNames=["All"])).get("Messages", [None])[0]

    async def peek(self):
        pages = [await self.call("PeekMessages", State=state, MaxResults=100) for state in ("ready", "delayed")]
        return [one for page in pages for one in page["Messages"]]

    async def read_own_limits(self):
        tenants = (await self.call("ListTenants")).get("Tenants", [])
        return {one["Tenant"]: one["OwnLimits"] for one in tenants if one.get("OwnLimits")}

    async def read_tags(self):
        return (await self.call("ListQueueTags"))["Tags"]


@pytest.fixture
async def here():
    async with measured() as node:
        yield Shell(node)


@pytest.fixture
async def there():
    async with measured(seed=1_000) as node:
        yield Shell(node)


async def fill(pool):
    """Returns the vesting time of the far message."""
    far_ms = pool.shell.node.bench.clock.now_ms() + 48 * HOUR_MS
    await pool.send("acme/a", "failed once", priority=7)
    handle = (await pool.receive())["ReceiptHandle"]
    await pool.call("ChangeMessageVisibility", ReceiptHandle=handle, VisibilityTimeout=0)
    await pool.send("acme/a", "usual", key="k")
    await pool.send("acme/a", "urgent", priority=0)
    await pool.send("acme/b", "far", deliver_at=far_ms)
    await pool.call("SetTenant", Tenant="acme", Weight=3, Concurrency=9)
    return far_ms


async def check_filled(pool, far_ms):
    found = {one["Body"]: one for one in await pool.peek()}
    assert await pool.read_own_limits() == {"acme": {"Weight": 3, "Concurrency": 9}}
    assert (found["far"]["VisibleAt"], found["far"]["Attributes"]["MessageGroupId"]) == (far_ms, "acme/b")
    assert await pool.send("acme/a", "repeat", key="k") == found["usual"]["MessageId"]
    received = [await pool.receive() for _ in range(3)]
    counts = [(one["Body"], one["Attributes"]["ApproximateReceiveCount"]) for one in received]
    assert counts == [("urgent", "1"), ("usual", "1"), ("failed once", "2")]
    assert await pool.receive() is None


@pytest.mark.parametrize("where", ["same server", "other server"])
async def test_move_keeps_everything_and_leaves_other_tenants(here, there, where):
    source = await Pool.create(here)
    target = await (Pool.create(here, "large") if where == "same server" else Pool.create(there))
    far_ms = await fill(source)
    await source.send("acme-2/a", "stays")

    to = target.name if where == "same server" else target.url
    assert (await here.json("move-tenant", "jobs", "acme", "--to", to))["Messages"] == 4
    assert (await here.json("move-tenant", "jobs", "acme", "--to", to))["Messages"] == 0

    await check_filled(target, far_ms)
    assert [one["Body"] for one in await source.peek()] == ["stays"]
    assert await source.read_own_limits() == {}
    assert await source.read_tags() == await target.read_tags() == {"cqs:pool": "true"}


@pytest.mark.parametrize("own", [{}, {"Rate": 5}, {"Weight": 2, "Paused": True}], ids=str)
async def test_move_is_stopped_at_every_call_and_run_again(here, there, monkeypatch, own):
    monkeypatch.setattr(limits, "IMPORT_ENTRIES_MAX", 2)
    left = -1

    def call(client, action, **members):
        nonlocal left
        if left == 0:
            raise Killed
        left -= 1
        return _call(client, action, **members)

    monkeypatch.setattr(Client, "call", call)
    for calls in itertools.count():
        source, target = await Pool.create(here, f"p{calls}"), await Pool.create(there, f"p{calls}")
        await source.call("SetTenant", Tenant="acme", **own)
        await source.send("acme/a", "keyed", key="k")
        await source.send("acme/a", "plain")
        await source.send("acme/b", "far", deliver_at=here.node.bench.clock.now_ms() + HOUR_MS)
        command = ("move-tenant", source.name, "acme", "--to", target.url)

        left = calls
        stopped = await here.run(*command)
        left = -1
        await here.text(*command)

        bodies = sorted(one["Body"] for one in await target.peek())
        assert bodies == ["far", "keyed", "plain"], calls
        assert await target.read_own_limits() == ({"acme": own} if own else {}), calls
        assert not (await source.call("ListTenants")).get("Tenants"), calls
        assert await source.read_tags() == await target.read_tags() == {"cqs:pool": "true"}, calls
        if stopped.exit_code == 0:
            break
        assert isinstance(stopped.exception, Killed), stopped.output
    assert calls > 15


async def test_move_waits_for_messages_in_flight_and_leaves_new_sends(here, monkeypatch):
    source, target = await Pool.create(here), await Pool.create(here, "large")
    for body in ("finishes", "fails"):
        await source.send("acme", body)
    finishes, fails = await source.receive(), await source.receive()
    loop = asyncio.get_running_loop()

    async def work():
        await source.call("DeleteMessage", ReceiptHandle=finishes["ReceiptHandle"])
        requeue = {"Id": "0", "ReceiptHandle": fails["ReceiptHandle"], "Change": "requeue", "Milliseconds": HOUR_MS}
        await source.call("ChangeLeases", Entries=[requeue])
        await source.send("acme/new", "late")
        assert await source.receive() is None

    monkeypatch.setattr(tenant_move, "sleep", lambda _: asyncio.run_coroutine_threadsafe(work(), loop).result())
    result = await here.run("move-tenant", "jobs", "acme", "--to", "large")

    assert (result.exit_code, "sent during the move stay" in result.stderr) == (0, True)
    assert [one["Body"] for one in await source.peek()] == ["late"]
    found = {one["Body"]: one.get("VisibleAt") for one in await target.peek()}
    assert found == {"fails": here.node.bench.clock.now_ms() + HOUR_MS}


@pytest.mark.parametrize("command", ["move-tenant", "migrate"])
async def test_no_message_overtakes_one_of_its_zone_that_is_in_flight(here, there, monkeypatch, command):
    source, target = await Pool.create(here), await Pool.create(there)
    for body in "abc":
        await source.send("acme/a", body)
    handle, loop = (await source.receive())["ReceiptHandle"], asyncio.get_running_loop()
    await source.send("acme/b", "other")
    early = []

    async def give_up():
        if not early:
            early.extend(one["Body"] for one in await target.peek())
            await source.call("ChangeMessageVisibility", ReceiptHandle=handle, VisibilityTimeout=0)

    for module in (tenant_move, migration):
        monkeypatch.setattr(module, "sleep", lambda _: asyncio.run_coroutine_threadsafe(give_up(), loop).result())
    if command == "migrate":
        await there.text("migrate", "jobs", "--from", source.endpoint)
    else:
        await here.text("move-tenant", "jobs", "acme", "--to", target.url)

    received = [(await target.receive())["Body"] for _ in range(4)]
    assert (early, [one for one in received if one != "other"]) == (["other"], ["a", "b", "c"])


async def test_move_does_not_read_the_store_again_while_a_message_is_in_flight(here, monkeypatch):
    source, _ = await Pool.create(here), await Pool.create(here, "large")
    await source.send("acme", "slow")
    handle, loop = (await source.receive())["ReceiptHandle"], asyncio.get_running_loop()
    actions, reads = [], []

    def sleep(_):
        reads.append(actions.count("ExportMessages"))
        if len(reads) == 5:
            asyncio.run_coroutine_threadsafe(source.call("DeleteMessage", ReceiptHandle=handle), loop).result()

    monkeypatch.setattr(tenant_move, "sleep", sleep)
    monkeypatch.setattr(
        Client, "call", lambda one, action, **rest: actions.append(action) or _call(one, action, **rest)
    )
    await here.text("move-tenant", "jobs", "acme", "--to", "large")

    assert reads == [reads[0]] * 5


async def test_large_messages_are_moved_in_several_calls(here):
    source, target = await Pool.create(here), await Pool.create(here, "large")
    for letter in "abc":
        await source.send("acme", letter * 700_000)

    await here.text("move-tenant", "jobs", "acme", "--to", "large")

    assert sorted(one["Body"][0] for one in await target.peek()) == ["a", "b", "c"]


async def test_mistyped_tenant_is_not_found(here):
    source, _ = await Pool.create(here), await Pool.create(here, "large")
    far_ms = await fill(source)

    result = await here.run("move-tenant", "jobs", "acm", "--to", "large", "--must-exist")
    warned = await here.run("move-tenant", "jobs", "acm", "--to", "large")

    assert (result.exit_code, "of the tenant 'acm'" in result.stderr) == (3, True)
    assert (warned.exit_code, "of the tenant 'acm'" in warned.stderr) == (0, True)
    await check_filled(source, far_ms)


async def test_wrong_target_is_refused_and_nothing_changes(here):
    source = await Pool.create(here)
    far_ms = await fill(source)

    for to, code, text in [
        ("jobs", 2, "the pool that the tenant is in"),
        (source.url.replace("127.0.0.1", "localhost"), 2, "the pool that the tenant is in"),
        (source.endpoint, 2, "expected a URL"),
        ("orders", 1, "the target: "),
        ("missing", 3, "the target: "),
    ]:
        result = await here.run("move-tenant", "jobs", "acme", "--to", to)
        assert (result.exit_code, text in f"{result.output}{result.exception}") == (code, True), to
    for tenant in ("", "acme/a"):
        assert (await here.run("move-tenant", "jobs", tenant, "--to", "orders")).exit_code == 2

    assert await source.read_tags() == {"cqs:pool": "true"}
    await check_filled(source, far_ms)


async def test_message_that_the_target_would_not_keep_until_its_time_stays(here):
    source, target = await Pool.create(here), await Pool.create(here, "brief")
    await here.text("set", "brief", "-a", "MessageRetentionPeriod=2h")
    await source.send("acme", "far", deliver_at=here.node.bench.clock.now_ms() + 48 * HOUR_MS)

    result = await here.run("move-tenant", "jobs", "acme", "--to", "brief")

    assert isinstance(result.exception, CqsError) and "the target refuses message" in str(result.exception)
    assert ([one["Body"] for one in await source.peek()], await target.peek()) == (["far"], [])


async def test_export_and_import_keep_priority_vesting_time_key_and_own_limits(here, there):
    far_ms = await fill(await Pool.create(here))
    exported = await here.text("export", "jobs")

    await there.text("import", given=exported)

    await check_filled(Pool(there, "jobs"), far_ms)
    await there.text("tenants", "jobs", "acme", "--weight", "5")
    assert "tenants' limits" in (await there.run("import", given=exported)).stderr
    assert (await Pool(there, "jobs").read_own_limits())["acme"]["Weight"] == 5


async def test_tenants_and_zones_are_listed_and_limits_are_set(here):
    pool = await Pool.create(here)
    await fill(pool)
    await pool.send("initech", "one")

    paused = await here.text("tenants", "jobs", "acme", "--reset", "--rate", "10", "--pause")

    assert paused.splitlines()[1].split() == ["acme", "1", "-", "10", "yes"]
    assert await pool.read_own_limits() == {"acme": {"Rate": 10, "Paused": True}}
    rows = [line.split() for line in (await here.text("tenants", "jobs")).splitlines()[1:]]
    assert [row[:4] + row[-1:] for row in rows] == [["acme", "3", "0", "1", "yes"], ["initech", "1", "0", "0", "no"]]
    assert [one["Zone"] for one in await here.json("tenants", "jobs", "acme")] == ["acme/a", "acme/b"]
    assert [one["Tenant"] for one in await here.json("tenants", "jobs", "--prefix", "i")] == ["initech"]
    assert "only the first 1 " in (await here.run("tenants", "jobs", "-n", "1")).stderr
    assert not (await here.json("tenants", "jobs", "acme", "--resume"))["Limits"].get("Paused")
    assert (await here.run("tenants", "jobs", "--pause")).exit_code == 2
    assert (await here.run("tenants", "jobs", "acme", "--weight", "0")).exit_code == 1


async def test_tenants_move_between_pools_with_different_numbers_of_shards(here):
    for name, count in (("four", 4), ("three", 3)):
        await here.text("create", name, "-t", "cqs:pool=true", "-t", f"cqs:shards={count}")
    source, target = Pool(here, "four"), Pool(here, "three")

    for tenant in "015":
        await source.send(f"{tenant}/zone", tenant, key="k")
        await here.text("move-tenant", "four", tenant, "--to", "three")
        await target.send(f"{tenant}/zone", "a repeat", key="k")

    assert (await source.peek(), [one["Body"] for one in await target.peek()]) == ([], list("015"))


async def test_fullest_tenant_is_found_on_any_page(here, monkeypatch):
    monkeypatch.setattr("cqs.cli.transfer.pool_calls.PAGE", 1)
    pool = await Pool.create(here)
    for zone in "abcdd":
        await pool.send(zone, "x")

    assert [one["Tenant"] for one in await here.json("tenants", "jobs", "--sort", "backlog", "-n", "2")] == ["d", "a"]


async def test_move_keeps_two_jobs_with_one_key(here):
    source, target = await Pool.create(here), await Pool.create(here, "large")
    await here.text("resend", "jobs", await source.send("acme", "first", key="k"), "--body", "second")

    await here.text("move-tenant", "jobs", "acme", "--to", "large")

    assert sorted(one["Body"] for one in await target.peek()) == ["first", "second"]


async def test_commands_warn_of_a_duplicate_and_of_a_misspelt_tag(here):
    refused = await here.run("create", "jobs", "-t", "cqs:pol=true")
    created = await here.run("create", "jobs", "-t", "cqs.pool=true")
    changed = await here.run("set", "jobs", "-t", "cqs:pool=true", "-t", "cqs-tenant-rate=1")
    sent = await here.run("send", "jobs", "--lines", "-a", "cqs.key=k", given="a\nb")

    assert (created.exit_code, changed.exit_code, sent.exit_code) == (0, 0, 0)
    assert refused.exit_code == 1 and "did you mean cqs:pool?" in str(refused.exception)
    assert "did you mean cqs:pool?" in created.stderr
    assert "did you mean cqs:tenant-rate?" in changed.stderr
    assert sent.stderr.startswith("cqs: line 2 was not stored")


async def test_dead_job_is_peeked_at_as_text_and_resent(here):
    await here.text("create", "jobs", "-t", "cqs:pool=true", "--dead-letter", "dead")
    pool = Pool(here, "jobs")
    job = await pool.send("a", '{"task": "mail\\u001b[2J", "cqs.expires": 1}')
    entry = {"Id": "a", "ReceiptHandle": (await pool.receive())["ReceiptHandle"], "Change": "dead-letter"}
    await pool.call("ChangeLeases", Entries=[entry | {"Reason": "Oops\x9b", "Attempt": 4, "Traceback": "a\nb\r\x9b"}])

    assert (await here.text("peek", "dead")).split()[-3:] == [r"mail\x1b[2J", "4", r"Oops\x9b"]
    for options in (["--traceback"], ["--id", job]):
        assert (await here.text("peek", "dead", *options)).splitlines()[-2:] == ["    a", r"    b\r\x9b"]
    assert "had expired" in (await here.run("resend", "dead", job, "--to", "jobs")).stderr


async def test_move_waits_for_a_stored_message_that_the_cache_lacks_and_stores_it_once(here, monkeypatch):
    source, target = await Pool.create(here), await Pool.create(here, "large")
    address = ids.parse(await source.send("acme", "uncached"))
    engine, loop = here.node.bench.engine, asyncio.get_running_loop()
    pool = engine.registry.find(QueueName(here.account, "jobs"))
    await engine.cache.remove(shard_of(pool), [address])

    def load(_):
        here.node.bench.clock.advance_ms(HOUR_MS)
        asyncio.run_coroutine_threadsafe(engine.coherence.filler.reload(pool), loop).result()

    monkeypatch.setattr(tenant_move, "sleep", load)
    await here.text("move-tenant", "jobs", "acme", "--to", "large")

    assert (await here.node.bench.stored(pool), [one["Body"] for one in await target.peek()]) == ([], ["uncached"])
