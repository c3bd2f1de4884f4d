"""The console shows what the streaming audit's port says, or why it says nothing."""

import html
import json
import re
from contextlib import ExitStack
from pathlib import Path

import msgspec
import pytest

from cqs.admin.console import About
from cqs.admin.queries.statements import STALE_MS, STALE_WITH_UPLOADS_MS
from cqs.admin.state.probes import PROBE_INTERVAL_MS
from cqs.model.identity import DEFAULT_ACCOUNT, Role
from spark_jobs.stream.exporter import serve_figures
from tests.console.desk import make_desk
from tests.support.statements import LINE, LOST_ID, build_minute, build_month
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
    (folder / "figures.json").write_text(json.dumps(msgspec.to_builtins(RECORDED | fresh | figures)))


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


@pytest.mark.parametrize(
    ("figures", "told"),
    [
        ({}, "Nothing needs attention"),
        ({"verdict": {"state": "violated"}}, "The audit has found a lost message"),
        ({"read_until_ms": 1}, "answer is out of date"),
        ({"totals": []}, "other than an audit's figures"),
    ],
)
async def test_the_overview_is_not_green_while_the_audit_is_not(desk, tmp_path, figures, told):
    publish(desk, tmp_path, **figures)

    assert told in (await desk.get("/")).words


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


async def choose_column(desk, verdict, path="/reports"):
    link = re.search(rf'class="{verdict}" href="/ADMIN([^"#]+)', (await desk.get(path)).text)
    return await desk.get(html.unescape(link[1]))


async def test_a_statement_that_stops_advancing_is_not_green_although_events_are_read(desk, tmp_path):
    statement = build_minute(desk.bench.clock.now_ms())
    publish(desk, tmp_path, statement=statement)
    page = await desk.get("/reports")
    assert f"Live audit proven {statement.text}" in page.words and "timeline stale" not in page.text

    desk.bench.clock.advance_ms(STALE_MS + 1)
    publish(desk, tmp_path, statement=statement)
    page = await desk.get("/reports")
    assert "not advancing" in page.words and "badge good" not in page.text and "timeline stale" in page.text


async def test_a_null_statement_shows_the_totals(desk, tmp_path):
    publish(desk, tmp_path, statement=None)
    page = await desk.get("/reports")

    assert PROVEN in page.text and "Acknowledged" in page.words


@pytest.mark.parametrize(
    "fields",
    [
        {"until_ms": 0},
        {"until_ms": 10**17},
        {"until_ms": 10**400},
        {"lost": -1},
        {"text": None},
        {"windows": [{"from_ms": 9, "until_ms": 1, "verdict": "proven"}]},
        {"windows": [{"from_ms": 1, "until_ms": 9, "verdict": "proven", "sent": 10**400}]},
        {"windows": [{"from_ms": 1, "until_ms": 9, "verdict": "proven"}] * 20_001},
        {"until_ms": 1, "incidents": [{"text": "<i>" * 99_000, "from_ms": -(10**400), "until_ms": 10**400}]},
    ],
)
@pytest.mark.parametrize("state", ["proven", "violated"])
async def test_an_absurd_statement_proves_nothing_and_hides_no_violation(desk, tmp_path, fields, state):
    statement = msgspec.to_builtins(build_minute(desk.bench.clock.now_ms())) | fields
    publish(desk, tmp_path, statement=statement, verdict={"state": state})

    for query in ("", f"?from=0&until={10**17}&page=99", "?from=x&until=-1"):
        page = await desk.get("/reports" + query)
        assert page.status == 200 and len(page.text) < 50_000
        assert "badge good" not in page.text and "<i>" not in page.text
        assert ("badge danger" in page.text) == (state == "violated")


@pytest.mark.parametrize("role", [Role.ADMINISTRATOR, Role.READ_ONLY])
async def test_a_column_leads_to_the_messages_that_the_viewer_may_see(desk, tmp_path, role):
    publish(desk, tmp_path, statement=build_month(desk.bench.clock.now_ms()))
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("viewer", role, DEFAULT_ACCOUNT)
    await desk.log_in("viewer")

    page = await choose_column(desk, "violated")

    assert LOST_ID in page.words and "<b>not in the store" in page.words
    assert f"messages/{LOST_ID}" not in page.text, "the queue does not exist"
    assert ("their-" in page.text or OTHER in page.text) == (role is Role.ADMINISTRATOR)
    assert "is cut" in (await choose_column(desk, "unproven")).words


@pytest.mark.parametrize(("figures", "name"), [("report.json", "report.html"), ("figures.json", "figures.json")])
async def test_a_report_begins_with_its_statement_and_only_a_streams_goes_out_of_date(tmp_path, figures, name):
    desk = await make_desk(about=About(reports=tmp_path, journal_url="s3://bucket/cqs"))
    (tmp_path / name).touch()
    publish(desk, tmp_path, statement=build_month(desk.bench.clock.now_ms() - STALE_WITH_UPLOADS_MS - 1))
    (tmp_path / "figures.json").rename(tmp_path / figures)

    async with desk.client:
        for path in ("/reports", f"/reports/{name}"):
            words = (await desk.get(path)).words
            assert LINE in words and ("out of date" in words) == (figures == "figures.json")
        assert LOST_ID in (await choose_column(desk, "violated", f"/reports/{name}")).words


async def test_an_older_audits_proof_of_no_time_is_shown_as_unproven(desk, tmp_path):
    now_ms = desk.bench.clock.now_ms()
    statement = {"text": "No time is accounted for yet.", "from_ms": now_ms, "until_ms": 0, "judged_ms": now_ms}
    publish(desk, tmp_path, statement=statement)
    listing = await make_desk(about=About(reports=tmp_path))

    async with listing.client:
        for page in (await desk.get("/reports"), await listing.get("/reports")):
            assert statement["text"] in page.words
            assert PROVEN not in page.text and ">unproven<" in page.text


async def test_the_live_audit_says_which_lists_it_cuts(desk, tmp_path):
    lost = [{"kind": "lost", "account": DEFAULT_ACCOUNT, "queue": "orders", "message_id": "m"}] * 21
    statement = msgspec.structs.replace(build_month(desk.bench.clock.now_ms()), omitted_incidents=3)
    publish(desk, tmp_path, lost=lost, statement=statement, verdict={"state": "violated", "reasons": ["why"] * 22})

    words = (await desk.get("/reports")).words

    assert "Only the latest 20 are listed" in words and "the first 20 of 22 reasons" in words
    assert "leaves out 3 earlier incidents" in words
