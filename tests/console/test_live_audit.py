"""The console shows what the streaming audit's port says, or why it says nothing."""

from __future__ import annotations

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from cqs.admin.console import About
from cqs.admin.state.live_audit import STALE_MS
from cqs.admin.state.probes import PROBE_INTERVAL_MS
from cqs.identity import DEFAULT_ACCOUNT, Role
from spark_jobs.stream.exporter import serve_figures
from tests.console.desk import make_desk
from tests.unit.sources import ROOT

RECORDED = json.loads((ROOT / "tests/compat/streams/version-2/output/figures.json").read_text())
OTHER = "111122223333"
PROVEN = '<span class="badge good">proven</span>'


@pytest.fixture
def running():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
async def desk(tmp_path, running, monkeypatch):
    monkeypatch.setenv("CQS_METRICS_TOKEN", "token")
    port = running.enter_context(serve_figures(str(tmp_path), "127.0.0.1", 0))
    made = await make_desk(about=About(audit_url=f"http://127.0.0.1:{port}", metrics_token="token"))
    for name in ("_wait_s", "_first_wait_s"):
        monkeypatch.setattr(made.console.live_audit, name, 60)
    yield made
    await made.client.close()


def publish(desk, folder, **figures):
    fresh = {"read_until_ms": desk.bench.engine.clock.now_ms(), "verdict": {"state": "proven"}}
    (folder / "figures.json").write_text(json.dumps(RECORDED | fresh | figures))


async def test_a_proof_ends_when_the_audit_falls_behind_or_stops(desk, tmp_path, running):
    publish(desk, tmp_path)
    assert PROVEN in (await desk.get("/reports")).text

    desk.bench.clock.advance_ms(STALE_MS + 1)
    page = await desk.get("/reports")
    assert "out of date" in page.words and PROVEN not in page.text

    running.close()
    desk.bench.clock.advance_ms(PROBE_INTERVAL_MS)
    page = await desk.get("/reports")
    assert "can't be reached" in page.words and "proven" not in page.words
    assert "cqs audit stream" in page.words


async def test_an_event_from_the_future_keeps_no_proof_fresh(desk, tmp_path):
    publish(desk, tmp_path, read_until_ms=desk.bench.clock.now_ms() + 2 * STALE_MS)

    assert "out of date" in (await desk.get("/reports")).words


async def test_an_audit_without_a_batch_has_no_verdict(desk):
    assert "has not read a journal file yet" in (await desk.get("/reports")).words


@pytest.mark.parametrize("figures", [{"verdict": {"state": "fine"}}, {"read_until_ms": 10**18}, {"totals": []}])
async def test_other_content_is_no_verdict(desk, tmp_path, figures):
    publish(desk, tmp_path, **figures)

    assert "other than an audit's figures" in (await desk.get("/reports")).words


@pytest.mark.parametrize(
    ("role", "account", "shown"),
    [
        (Role.ADMINISTRATOR, DEFAULT_ACCOUNT, ["violated", "<our-queue>", "their-queue"]),
        (Role.READ_ONLY, DEFAULT_ACCOUNT, ["violated", "<our-queue>"]),
        (Role.ADMINISTRATOR, OTHER, []),
    ],
)
async def test_only_the_servers_administrators_see_the_losses_of_other_accounts(desk, tmp_path, role, account, shown):
    queues = {DEFAULT_ACCOUNT: "<our-queue>", OTHER: "their-queue"}
    lost = [{"kind": "lost", "account": owner, "queue": queue, "message_id": "m"} for owner, queue in queues.items()]
    publish(desk, tmp_path, lost=lost, verdict={"state": "violated", "reasons": ["see their-queue"]})
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("viewer", role, account)
    await desk.log_in("viewer")

    words = (await desk.get("/reports")).words

    assert [text for text in ("violated", *queues.values()) if text in words] == shown


@pytest.mark.parametrize(
    ("about", "words"),
    [
        (About(), 'first set journal = "full"'),
        (About(journal=Path("/my journal")), "cqs audit stream '/my journal' --output"),
        (About(journal=Path("/journal"), journal_url="s3://bucket/cqs"), "cqs audit stream s3://bucket/cqs --output"),
    ],
)
async def test_without_an_audit_the_page_says_how_to_start_one(about, words):
    desk = await make_desk(about=about)
    async with desk.client:
        assert words in (await desk.get("/reports")).words
