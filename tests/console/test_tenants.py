"""A pool's pages: tenants and zones are listed, searched, limited, paused and purged."""

import asyncio
import re
from collections.abc import AsyncIterator
from html import unescape
from urllib.parse import quote

import pytest

from cqs.admin.console import About
from cqs.admin.queries import backlogs
from cqs.admin.state.pending import PendingChanges
from cqs.admin.views.tenants import PER_PAGE
from cqs.model.identity import Role
from cqs.model.pool import TenantLimits
from cqs.model.queue import Queue, QueueName
from cqs.service import queues
from cqs.service.message_rules import MessageInput
from cqs.service.pools import tenants, zones
from cqs.service.send import send_batch
from tests.console.desk import Desk, Seen, make_desk
from tests.console.hostile import TEXTS, let_through
from tests.console.notices import finish
from tests.console.pages import JOBS
from tests.support.engine import ACCOUNT, Bench, make_bench

pytestmark = pytest.mark.slow

ACME = f"{JOBS}/tenant?tenant=acme"


async def create_pool(bench: Bench) -> None:
    """`jobs`: acme has two zones, acme-labs one, and one message has no group."""
    queue = await queues.create(bench.engine, QueueName(ACCOUNT, "jobs"), {}, {"cqs:pool": "true"})
    await bench.send(queue, "first", "second", group="acme/ada")
    await bench.receive(queue, 1, visibility_ms=600_000)
    await send_batch(bench.engine, queue, [MessageInput("later", group="acme/bob", delay_ms=900_000)], "sender")
    await bench.send(queue, "other", group="acme-labs")
    await bench.send(queue, "loose")


@pytest.fixture
async def pool(desk: Desk) -> Desk:
    await create_pool(desk.bench)
    return desk


@pytest.fixture
def over() -> asyncio.Event:
    """When it is set, the time to undo is over."""
    return asyncio.Event()


@pytest.fixture
async def patient(over: asyncio.Event) -> AsyncIterator[Desk]:
    bench = await make_bench()
    await create_pool(bench)
    desk = await make_desk(bench=bench, pending_changes=PendingChanges(bench.clock, pause=lambda _: over.wait()))
    yield desk
    await desk.client.close()


def jobs(desk: Desk) -> Queue:
    return desk.bench.engine.registry.find(QueueName(ACCOUNT, "jobs"))


def limits_of(desk: Desk, tenant: str) -> tuple[object, ...]:
    pool = jobs(desk).pool
    assert pool is not None
    limits = pool.get_limits(tenant)
    return limits.weight, limits.concurrency, limits.rate, limits.is_paused


async def left(desk: Desk) -> list[str]:
    return sorted(message.body for message in await desk.bench.stored(jobs(desk)))


def names(page: Seen) -> list[str]:
    return [unescape(name) for name in re.findall(r'<tr data-row id="(?:tenant|zone)-([^"]*)"', page.text)]


def link(page: Seen, label: str) -> str:
    found = re.search(rf'href="/ADMIN([^"]*)">{re.escape(label)}<', page.text)
    assert found is not None, label
    return unescape(found[1])


def shown(page: Seen) -> str:
    return unescape(re.findall(r'name="shown" value="([^"]*)"', page.text)[0])


async def test_tenants_and_zones_are_listed_with_their_backlogs(pool: Desk) -> None:
    await tenants.set_limits(pool.bench.engine, jobs(pool), "acme", TenantLimits(weight=3, concurrency=8, rate=50))
    pool.bench.clock.advance_ms(7_000)

    page = await pool.get(f"{JOBS}/tenants")
    tenant = await pool.get(link(page, "acme"))

    assert names(page) == ["acme", "", "acme-labs"]
    assert "acme 1 1 1 7 s 3 8 50/s" in page.words
    assert "Ready 1 In flight 1 Delayed 1 Oldest 7 s" in tenant.words
    assert names(tenant) == ["acme/ada", "acme/bob"]
    assert "acme/ada 1 1 0 7 s" in tenant.words
    assert names(await pool.get(link(page, "(no group)"))) == [""]
    assert names(await pool.get(ACME, HX_Request="true")) == ["acme/ada", "acme/bob"]


async def test_a_tenant_without_messages_does_not_show_those_of_a_longer_name(pool: Desk) -> None:
    page = await pool.get(link(await pool.get(f"{JOBS}/tenants?prefix=new"), "Set limits for new"))

    assert "No zones" in page.words
    assert "Ready 0 In flight 0 Delayed 0" in (await pool.get(f"{JOBS}/tenant?tenant=ac")).words


async def test_a_zone_leads_to_its_messages_without_a_scan_of_the_others(pool: Desk) -> None:
    await pool.bench.send(jobs(pool), *["noise"] * 300, group="a")
    await pool.bench.send(jobs(pool), "needle", group="acme/zoe")

    words = (await pool.get(link(await pool.get(ACME), "acme/zoe"))).words
    missed = await pool.get(f"{JOBS}/messages?group=acme/zoe&text=thread")

    assert "needle" in words
    assert "second" not in words.split()
    assert "1 message scanned" in missed.words


async def test_messages_are_found_by_tenant_also_those_without_a_group(pool: Desk) -> None:
    local = await pool.get(link(await pool.get(f"{JOBS}/tenant"), "(no group)"))
    acme = await pool.get(f"{JOBS}/messages?tenant=acme")

    ready = {"second", "other", "loose"}
    assert (ready & set(local.words.split()), ready & set(acme.words.split())) == ({"loose"}, {"second"})


@pytest.mark.parametrize(
    ("path", "found"),
    [
        ("/tenants?prefix=acme-", ["acme-labs"]),
        ("/tenants?prefix=cme", []),
        ("/tenants?prefix=acme/b", ["acme/bob"]),
        ("/tenant?tenant=acme&prefix=a", ["acme/ada"]),
        ("/tenant?tenant=acme&prefix=acme/a", ["acme/ada"]),
    ],
)
async def test_names_are_searched_by_prefix(pool: Desk, path: str, found: list[str]) -> None:
    assert names(await pool.get(JOBS + path)) == found


@pytest.mark.parametrize(
    ("zone", "path"), [("t{:03}", "/tenants?prefix=t&sort=name"), ("big/{:03}", "/tenant?tenant=big")]
)
async def test_pages_continue_where_the_last_one_ended(pool: Desk, zone: str, path: str) -> None:
    everybody = [zone.format(number) for number in range(PER_PAGE + 7)]
    for name in everybody:
        await pool.bench.send(jobs(pool), "x", group=name)

    first = await pool.get(JOBS + path)
    second = await pool.get(link(first, "Next"))

    assert (names(first), names(second)) == (everybody[:PER_PAGE], everybody[PER_PAGE:])
    assert 'rel="next"' not in second.text
    assert names(await pool.get(link(second, "First"))) == names(first)


async def test_tenants_are_sorted_by_backlog_across_pages(pool: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    everybody = [f"t{number:03}" for number in range(zones.PAGE_MAX + 2)]
    for name in (*everybody, everybody[-1]):
        await pool.bench.send(jobs(pool), "x", group=name)

    first = await pool.get(f"{JOBS}/tenants?prefix=t")
    second = await pool.get(link(first, "Next"))

    assert names(first) + names(second) == [everybody[-1], *everybody][: 2 * PER_PAGE]
    assert "Only the first" not in first.words
    monkeypatch.setattr(backlogs, "RANKED_MAX", 100)
    assert "Only the first 100 tenants" in (await pool.get(f"{JOBS}/tenants")).words


async def test_a_paused_tenant_gets_nothing_until_it_is_resumed(pool: Desk) -> None:
    path, back = f"{JOBS}/tenant/pause?tenant=acme", f"/ADMIN{JOBS}/tenants"

    assert "acme paused 1 1 1" in (await pool.post(path, do="pause", back=back)).words
    assert sorted(await pool.bench.bodies(jobs(pool))) == ["loose", "other"]
    assert "Tenant acme resumed." in (await pool.post(path, do="resume", back=back)).words
    assert await pool.bench.bodies(jobs(pool)) == ["second"]
    assert "tenant acme: is_paused=True" in (await pool.get("/changes")).words


async def test_an_emptied_limit_returns_to_the_default_and_the_others_stay(pool: Desk) -> None:
    await pool.post(ACME, weight="3", concurrency="1,000", rate="50")
    await pool.post(f"{JOBS}/tenant/pause?tenant=acme", do="pause")
    assert limits_of(pool, "acme") == (3, 1_000, 50, True)

    await pool.post(ACME, weight="3", concurrency="1000", rate="")

    assert limits_of(pool, "acme") == (3, 1_000, 0, True)
    assert "tenant acme: -rate (was " in (await pool.get("/changes")).words


async def test_saving_keeps_what_others_changed_and_refuses_a_conflict(pool: Desk) -> None:
    before = shown(await pool.get(ACME))
    await tenants.set_limits(pool.bench.engine, jobs(pool), "acme", TenantLimits(rate=9))

    await pool.post(ACME, shown=before, weight="2", concurrency="", rate="")
    conflict = await pool.post(ACME, shown=before, weight="", concurrency="", rate="5")

    assert "Somebody else has changed this tenant" in conflict.words
    assert limits_of(pool, "acme") == (2, 0, 9, False)


@pytest.mark.parametrize("weight", ["0", "101", "-1", "1.5", "many"])
async def test_a_wrong_limit_is_refused_and_the_form_keeps_its_values(pool: Desk, weight: str) -> None:
    page = await pool.post(ACME, weight=weight, rate="77")

    assert page.status == 422
    assert "Weight: a whole number from 1 to 100 is needed." in page.words
    assert 'value="77"' in page.text
    assert limits_of(pool, "acme") == (1, 0, 0, False)


@pytest.mark.parametrize(
    ("query", "typed", "count", "kept"),
    [
        ("tenant=acme", "acme", "3 messages", ["loose", "other"]),
        ("kind=zone&zone=acme/ada", "acme/ada", "2 messages", ["later", "loose", "other"]),
        ("kind=zone&zone=acme", "acme", "0 messages", ["first", "later", "loose", "other", "second"]),
        ("kind=zone", "(no group)", "1 message", ["first", "later", "other", "second"]),
        ("", "(no group)", "1 message", ["first", "later", "other", "second"]),
    ],
)
async def test_a_purge_deletes_what_its_confirmation_showed(
    pool: Desk, query: str, typed: str, count: str, kept: list[str]
) -> None:
    path = f"{JOBS}/tenant/purge?{query}"
    assert f"{count} now" in (await pool.get(path)).words
    assert "Nothing was done" in (await pool.post(path, typed="jobs")).words
    assert len(await left(pool)) == 5

    await pool.post(path, typed=typed)

    assert await left(pool) == kept
    assert f"{typed}: {count} deleted" in (await pool.get("/changes")).words


async def test_a_purge_takes_several_steps_and_ends_although_sends_go_on(
    pool: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def purge_one_of_ever_more(*_: object) -> tuple[int, bool]:
        return 1, True

    monkeypatch.setattr(zones, "purge", purge_one_of_ever_more)

    assert "3 messages deleted" in (await pool.post(f"{JOBS}/tenant/purge?tenant=acme", typed="acme")).words


async def test_a_purge_waits_and_can_be_undone(patient: Desk, over: asyncio.Event) -> None:
    page = await patient.post(f"{JOBS}/tenant/purge?tenant=acme", typed="acme")
    await patient.post(f"{JOBS}/tenant/purge?tenant=acme-labs", typed="acme-labs")
    assert "The tenant acme of jobs will be purged in 10 seconds." in page.words
    assert len(await left(patient)) == 5

    await patient.post("/undo/1")
    over.set()
    await finish(patient)
    await patient.console.pending_changes.end()

    assert await left(patient) == ["first", "later", "loose", "second"]


async def test_a_pending_purge_spares_a_new_pool_of_the_same_name(patient: Desk, over: asyncio.Event) -> None:
    await patient.post(f"{JOBS}/tenant/purge?tenant=acme", typed="acme")
    await queues.delete(patient.bench.engine, jobs(patient))
    patient.bench.clock.advance_ms(61_000)
    await create_pool(patient.bench)

    over.set()
    assert await finish(patient) == ["failed"]

    assert len(await left(patient)) == 5


async def test_read_only_users_see_the_lists_without_buttons(pool: Desk) -> None:
    await pool.add_user("reader", Role.READ_ONLY)
    await pool.log_in("reader")

    for path in (f"{JOBS}/tenants", ACME):
        page = await pool.get(path)
        assert names(page)
        assert "/tenant/p" not in page.text
    assert (await pool.get(f"{JOBS}/tenant/purge?tenant=acme")).status == 403


async def test_an_enforced_policy_holds_for_tenants() -> None:
    desk = await make_desk(about=About(mode="enforced"))
    await create_pool(desk.bench)
    deny = '{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": "*"}]}'
    await queues.change_settings(desk.bench.engine, jobs(desk), {"policy": deny})
    await desk.add_user("operator", Role.OPERATOR)
    await desk.log_in("operator")

    statuses = [(await desk.get(path)).status for path in (f"{JOBS}/tenants", ACME)]
    await desk.post(f"{JOBS}/tenant/pause?tenant=acme", do="pause")
    await desk.post(f"{JOBS}/tenant/purge?tenant=acme", typed="acme")
    await desk.client.close()

    assert statuses == [403, 403]
    assert limits_of(desk, "acme") == (1, 0, 0, False)
    assert len(await left(desk)) == 5


async def test_odd_names_are_shown_as_text_or_refused(pool: Desk) -> None:
    for text in (*TEXTS, "..", "\x00", "a" * 200):
        if name := "".join(one for one in text if "!" <= one <= "~")[:128]:
            await pool.bench.send(jobs(pool), "x", group=name)
        for value in (quote(text[:200], safe=""), quote(name.partition("/")[0], safe="")):
            for query in ("s?prefix=", "s?after=", "?tenant=", "?prefix=", "/purge?tenant=", "/purge?kind=zone&zone="):
                page = await pool.get(f"{JOBS}/tenant{query}{value}")
                assert page.status in (200, 400, 404), f"{query}{value}: {page.words[-200:]}"
                assert not let_through(page.text)
    assert names(await pool.get(f"{JOBS}/tenant?tenant=..")) == [".."]


async def test_the_form_makes_a_pool_and_only_pools_show_tenants(desk: Desk) -> None:
    settings = {"visibility_ms": "30", "retention_ms": "4 d", "delay_ms": "0", "receive_wait_ms": "0"}
    settings["message_size_max"] = "1024"

    made = await desk.post("/queues/create", settings, name="jobs", is_pool="1")
    plain = await desk.post("/queues/create", settings, name="plain")
    refused = await desk.post("/queues/create", settings, name="both", is_pool="1", is_fifo="1")

    assert "Properties Pool" in made.words
    assert link(made, "Tenants") == f"{JOBS}/tenants"
    assert "Tenants" not in plain.words
    assert refused.status == 422
    assert 'name="is_pool" value="1" checked' in refused.text
    listed = (await desk.get("/queues?kind=pool")).words
    assert "jobs Pool" in listed
    assert "plain" not in listed
    assert "not a pool" in (await desk.get(f"/q/{ACCOUNT}/plain/tenants")).words
    assert "not a pool" in (await desk.post(f"/q/{ACCOUNT}/plain/tenant/purge?tenant=a", typed="a")).words


async def test_the_page_of_a_pool_tells_of_its_paused_tenants(pool: Desk) -> None:
    assert "paused" not in (await pool.get(JOBS)).words
    await pool.post(f"{JOBS}/tenant/pause?tenant=acme", do="pause")
    assert "jobs has 1 paused tenant" in (await pool.get(JOBS)).words

    for tenant in ("acme-labs", ""):
        await pool.post(f"{JOBS}/tenant/pause?tenant={tenant}", do="pause")

    assert "jobs delivers nothing: every tenant that has messages waiting is paused." in (await pool.get(JOBS)).words
