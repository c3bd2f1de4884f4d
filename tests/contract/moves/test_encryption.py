"""What stays encrypted beside the kinds of the table: refused copies, the messages of older exports, and digests."""

import json

import pytest

from cqs.auth.encryption import Cipher
from cqs.auth.key_ring import KeyRing
from cqs.client import Client
from cqs.coherence.sealing import Sealing
from cqs.model import limits
from cqs.model.identity import Mode
from cqs.model.message import Message
from cqs.model.topic import KEPT_ACCOUNT, Notification
from cqs.service.topics import topics
from cqs.store.identity import MemoryIdentities
from cqs.store.interface import Wanted
from cqs.store.memory import MemoryStore
from cqs.telemetry.journal.values import flatten_sends
from tests.contract.moves.kinds import archive
from tests.contract.moves.site import OTHER_ACCOUNT, open_site, silence_logs
from tests.contract.store.home import Maker
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.unit.service.topics.publishing import create_topic, publish, subscribe


@pytest.fixture
async def site(clock, monkeypatch):
    silence_logs(monkeypatch)
    store = MemoryStore(clock)
    await store.open()
    async with open_site(store, clock) as site:
        yield site


@pytest.fixture
async def open_shell():
    """Runs commands on a default server, which only feigns encryption."""
    async with measured(seed=1_000) as node:
        yield Shell(node)


async def list_plain_bodies(site, account):
    """Returns how many messages the account has, and the bodies of those that are not encrypted."""
    own = site.bench.engine.registry.of_account(account)
    stored = [body for queue in own for body in await site.list_bodies(queue)]
    return len(stored), [body for queue in own for body in await site.list_plain_bodies(queue)]


@pytest.mark.parametrize("is_older", [False, True])
async def test_the_archive_of_an_encrypted_queue_is_encrypted_after_an_import(site, is_older):
    source, done = await site.create("source", is_sse_asked=True), await site.create("done")
    await site.bench.send(source, "secret")
    await archive(site, source, done)
    await site.bench.send(done, "public")
    lines = [json.loads(line) for line in (await site.shell.text("export")).splitlines()]
    for line in lines if is_older else ():
        line.get("Message", {}).pop("Encrypted", None)

    await site.other_shell.text("import", given="\n".join(map(json.dumps, lines)))

    assert await list_plain_bodies(site, OTHER_ACCOUNT) == (2, ["public"])


@pytest.mark.parametrize("asking", ["topic", "queue"])
@pytest.mark.parametrize("holder", ["dead letters", "kept copies"])
async def test_a_refused_copy_is_encrypted_if_its_topic_or_queue_is_also_after_an_import(site, asking, holder):
    await site.create("guarded", is_sse_asked=asking == "queue")
    topic = await create_topic(site.bench, "news", **({"KmsMasterKeyId": "k"} if asking == "topic" else {}))
    statement = {"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*"}
    dead = await site.create("dead", policy=json.dumps({"Statement": [statement]}))
    policy = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})} if holder == "dead letters" else {}
    await subscribe(site.bench, topic, "guarded", **policy)

    await publish(site.bench, topic, "secret", mode=Mode.ENFORCED)
    await site.other_shell.text("import", given=await site.shell.text("export"))

    found = [await list_plain_bodies(site, account) for account in (dead.account, OTHER_ACCOUNT, KEPT_ACCOUNT)]
    assert found == ([(1, []), (1, []), (0, [])] if policy else [(0, []), (0, []), (2, [])])


async def fill_pool(shell):
    """Makes a pool with a plain message, and then an encrypted one."""
    await shell.text("create", "jobs", "-t", "cqs:pool=true")
    await shell.text("send", "jobs", "public", "--group", "acme")
    await shell.text("set", "jobs", "-a", "SqsManagedSseEnabled=true")
    await shell.text("send", "jobs", "secret", "--group", "acme")


async def list_bodies(shell):
    return [one["Body"] for one in await shell.json("peek", "jobs")]


async def test_a_tenant_stays_encrypted_if_its_server_does_not_tell_which_messages_are(site, monkeypatch):
    await fill_pool(site.shell)
    await site.shell.text("create", "large", "-t", "cqs:pool=true")
    call = Client.call

    def call_older(client, action, **members):
        answer = call(client, action, **members)
        for one in answer.get("Messages", ()):
            one.pop("Encrypted", None)
        return answer

    monkeypatch.setattr(Client, "call", call_older)
    await site.shell.text("move-tenant", "jobs", "acme", "--to", "large")

    assert await list_plain_bodies(site, site.shell.account) == (2, [])


@pytest.mark.parametrize("way", ["migrate", "dry run", "file", "pipe", "move-tenant"])
async def test_a_server_that_feigns_encryption_gets_no_encrypted_message(site, open_shell, tmp_path, way):
    await fill_pool(site.shell)
    await open_shell.text("create", "jobs", "-t", "cqs:pool=true")
    (file := tmp_path / "export").write_text(await site.shell.text("export", "jobs"))
    url = f"http://127.0.0.1:{open_shell.node.door.port}/{open_shell.account}/jobs"
    shell, *arguments = {
        "migrate": (open_shell, "migrate", "--from", site.endpoint),
        "dry run": (open_shell, "migrate", "--from", site.endpoint, "--dry-run"),
        "file": (open_shell, "import", str(file)),
        "pipe": (open_shell, "import"),
        "move-tenant": (site.shell, "move-tenant", "jobs", "acme", "--to", url),
    }[way]

    result = await shell.run(*arguments, given=file.read_text())

    assert (result.exit_code, "Restart the target with encrypt_messages" in str(result.exception)) == (1, True)
    assert await list_bodies(open_shell) == (["public"] if way == "pipe" else [])
    assert await list_bodies(site.shell) == ["public", "secret"]


@pytest.mark.parametrize("way", ["migrate", "import"])
async def test_messages_whose_encryption_was_feigned_move_into_another_open_server(open_shell, way):
    async with measured() as node:
        await fill_pool(source := Shell(node))
        if way == "migrate":
            await open_shell.text("migrate", "--from", f"http://127.0.0.1:{node.door.port}")
        else:
            await open_shell.text("import", given=await source.text("export"))

    assert await list_bodies(open_shell) == ["public", "secret"]


async def test_a_fifo_topic_deduplicates_across_a_switch_of_its_encryption(site):
    topic = await create_topic(site.bench, "news.fifo", ContentBasedDeduplication="true")
    published = []
    for key in ("", "k", ""):
        topic = await topics.set_attributes(site.bench.engine, topic, {"KmsMasterKeyId": key})
        published += await publish(site.bench, topic, Notification(message="same", group="g"))

    assert len({one.message_id for one in published}) == 1


async def test_a_queue_deduplicates_across_the_start_that_encrypts_all_queues(clock):
    raw, keys, make = MemoryStore(clock), KeyRing(MemoryIdentities(), Cipher([b"k" * 32])), Maker(clock)
    await raw.open()
    queue = await raw.create(make.fifo())
    await raw.claim(queue, [Wanted("", "a" * 64, 1)], limits.DEDUP_WINDOW_MS)
    await raw.confirm(queue, [1])
    clock.advance_ms(1_000)
    await keys.begin_encrypting(clock.now_ms())

    store = Sealing(keys, is_on=True, clock=clock).wrap_store(raw)
    claims = await store.claim(queue, [Wanted("", "a" * 64, 2), Wanted("", "b" * 64, 3)], limits.DEDUP_WINDOW_MS)

    assert [(one.address, one.is_new) for one in claims] == [(1, False), (3, True)]


async def test_the_journal_has_no_digest_of_an_encrypted_message_in_a_queue_that_does_not_ask(site):
    messages = [Message(1, "same", 0, md5=b"plain"), Message(2, "same", 0, md5=b"secret", is_encrypted=True)]

    values = flatten_sends(await site.create("plain"), messages, True)

    assert (b"plain" in values, b"secret" in values) == (True, False)
