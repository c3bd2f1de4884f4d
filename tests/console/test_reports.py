"""Audit reports are listed with their verdicts and can be opened; no other file on the disk can."""

import dataclasses
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cqs.admin.console import About
from cqs.admin.queries.reports import DRILLS_MAX, READ_BYTES_MAX, parse_drills
from cqs.model.identity import Role
from spark_jobs.report.page import write_report
from spark_jobs.views import Views
from tests.console.desk import Desk, make_desk
from tests.console.hostile import let_through
from tests.drills.drills import DRILLS
from tests.drills.made_up import ROW
from tests.drills.report import UNFINISHED, begin_row, keep
from tests.spark.reports import found, view
from tests.support.engine import ACCOUNT

pytestmark = pytest.mark.slow


@pytest.fixture
async def reader(tmp_path: Path) -> AsyncIterator[Desk]:
    folder = tmp_path / "reports"
    (folder / "july").mkdir(parents=True)
    (folder / "audit.html").write_text("<h1>Loss: 0</h1><script>alert(1)</script>")
    (folder / "july" / "losses.json").write_text('{"lost": 0}')
    (folder / "script.js").write_text("alert(1)")
    (folder / ".hidden.txt").write_text("hidden")
    (tmp_path / "secret.txt").write_text("top secret")
    (folder / "link.txt").symlink_to(tmp_path / "secret.txt")
    (folder / "up").symlink_to(tmp_path)
    made = await make_desk(about=About(reports=folder))
    yield made
    await made.client.close()


async def test_reports_are_listed(reader: Desk) -> None:
    page = await reader.get("/reports")

    assert "audit.html" in page.words
    assert "july/losses.json" in page.words
    for name in ("script.js", "hidden", "link", "secret"):
        assert name not in page.words


async def test_a_text_is_shown_as_text(reader: Desk) -> None:
    assert '{"lost": 0}' in (await reader.get("/reports/july/losses.json")).words


async def test_a_page_is_shown_in_a_frame_that_is_locked_up(reader: Desk) -> None:
    page = await reader.get("/reports/audit.html")
    raw = await reader.get("/report-files/audit.html")

    assert '<iframe class="report" sandbox src="/ADMIN/report-files/audit.html"' in page.text
    policy = raw.headers["Content-Security-Policy"]
    assert policy.endswith("; sandbox")
    assert "default-src 'none'" in policy
    assert "script-src" not in policy
    assert raw.headers["X-Content-Type-Options"] == "nosniff"


async def test_a_report_opens_in_a_folder_that_is_named_raw(reader: Desk, tmp_path: Path) -> None:
    write_report(found(), str(tmp_path / "reports" / "raw"), title="raw", command="c")

    assert 'src="/ADMIN/report-files/raw/report.html"' in (await reader.get("/reports/raw/report.html")).text
    assert (await reader.get("/report-files/raw/report.html")).status == 200


async def test_a_report_is_taken_away(reader: Desk) -> None:
    file = await reader.get("/report-files/audit.html?download=1")

    assert file.headers["Content-Disposition"].startswith('attachment; filename="audit.html"')
    assert file.headers["Content-Type"] == "application/octet-stream"


@pytest.mark.parametrize(
    "name",
    [
        "../secret.txt",
        "..%2fsecret.txt",
        "%2e%2e/secret.txt",
        "july/../../secret.txt",
        "up/secret.txt",
        "link.txt",
        "/etc/passwd",
        "%2fetc%2fpasswd",
        ".hidden.txt",
        "script.js",
        "july",
        "nothing.html",
        "audit.html%00.txt",
        "audit.html/",
        "a" * 5_000,
    ],
)
async def test_nothing_else_of_the_disk_is_given_out(reader: Desk, name: str) -> None:
    for path in ("/reports/", "/report-files/"):
        page = await reader.get(path + name)
        assert page.status == 404
        assert "secret" not in page.text.replace("secret.txt", "")


async def test_without_a_folder_there_are_no_reports(desk: Desk) -> None:
    assert "No reports yet" in (await desk.get("/reports")).words


async def test_messages_that_an_audit_names_lead_to_them(reader: Desk) -> None:
    address = "6887e835-a400-8000-8000-417ff82c5523"
    row = {"kind": "lost", "account": ACCOUNT, "queue": "<b>orders", "address": address, "at_ms": 5, "detail": "<i>x"}
    odd = [
        {"kind": "lost"},
        row | {"account": "../.."},
        row | {"address": "javascript:alert(1)"},
        row | {"queue": None},
    ]
    assert reader.console.about.reports is not None
    folder = reader.console.about.reports / "july"
    (folder / "report.html").write_text("<h1>VIOLATED</h1>")
    (folder / "report.json").write_text(json.dumps({"tables": {"findings": [row, *odd]}, "more": 1}))

    page = await reader.get("/reports/july/report.html")

    assert page.text.count(f"/messages/{address}") == 1
    assert "lost <b>orders" in page.words
    assert not let_through(page.text)
    (folder / "report.json").write_text('{"tables": 5}')
    assert (await reader.get("/reports/july/report.html")).status == 200


async def test_reports_are_no_business_of_another_account(reader: Desk) -> None:
    await reader.add_user("root", Role.ADMINISTRATOR)
    await reader.add_user("stranger", Role.ADMINISTRATOR, "111122223333")
    await reader.log_in("stranger")

    for path in ("/reports", "/reports/audit.html", "/report-files/audit.html"):
        assert (await reader.get(path)).status == 403
    assert "Audit reports" not in (await reader.get("/")).words


async def test_report_of_an_audit_is_opened_from_its_folder(reader: Desk, tmp_path: Path) -> None:
    """As `make audit AUDIT="--output REPORTS_DIR/nightly"` leaves it."""
    write_report(found(), str(tmp_path / "reports" / "nightly"), title="nightly", command="c")

    listed = await reader.get("/reports")
    shown = await reader.get("/report-files/nightly/report.html")

    assert "nightly/report.html" in listed.words
    assert "nightly/report.json" in listed.words
    assert "<h1>proven</h1>" in shown.text


@pytest.fixture
async def empty(tmp_path: Path) -> AsyncIterator[Desk]:
    made = await make_desk(about=About(reports=tmp_path))
    yield made
    await made.client.close()


async def test_verdicts_of_audits_lead_to_their_pages(empty: Desk, tmp_path: Path) -> None:
    write_report(found(), str(tmp_path / "nightly"), title="<b>night", command="c")
    write_report(found(has_gap=True), str(tmp_path / "hourly"), title="hour", command="c")
    write_report(Views(view({"not received": 5}, acknowledged=145), found()), str(tmp_path), title="both", command="c")

    page = await empty.get("/reports")

    assert "both violated 145 5 0 clients" in page.words
    assert (await empty.get("/reports/report.html")).status == 200
    assert "<b>night proven 1,000 0 1 journal" in page.words
    assert "hour unproven 1,000" in page.words
    assert page.text.count('href="/ADMIN/reports/nightly/report.html"') == 2
    assert not let_through(page.text)


async def test_audits_without_a_title_of_their_own_are_listed_by_their_folders(empty, tmp_path):
    for folder in ("monday/audit", "tuesday"):
        write_report(found(), str(tmp_path / folder), title="audit", command="c")

    words = (await empty.get("/reports")).words

    assert "monday/audit proven" in words and "tuesday proven" in words


async def test_audit_that_goes_on_is_listed_by_its_folder(empty: Desk, tmp_path: Path) -> None:
    (tmp_path / "live").mkdir()
    told = {
        "verdict": dataclasses.asdict(found().verdict),
        "totals": {"acknowledged": 1_234, "duplicates": 5},
        "waiting": 0,
    }
    (tmp_path / "live" / "figures.json").write_text(json.dumps(told))

    page = await empty.get("/reports")

    assert "live proven 1,234 0 5" in page.words
    assert 'href="/ADMIN/reports/live/figures.json"' in page.text


async def test_drills_are_listed_and_opened_with_what_repeats_them(empty: Desk, tmp_path: Path) -> None:
    keep(ROW, tmp_path / "july")
    keep(dataclasses.replace(ROW, name=DRILLS[2].name, lost=2, broken=["2 lost, at most 0"]), tmp_path / "july")

    listed = await empty.get("/reports")
    opened = await empty.get("/reports/july/drills.json")

    for page in (listed, opened):
        assert f"{ROW.name} here passed 1,999 0 3 (4) 0 20 ms 250 ms" in page.words
        assert "failed 2 lost, at most 0" in page.words
        assert page.words.index("failed 2 lost") < page.words.index("passed 1,999")
    assert "python -m tests.drills" in opened.text


def test_a_drill_that_did_not_finish_is_read_as_failed(tmp_path: Path) -> None:
    keep(begin_row(DRILLS[0], 7), tmp_path)

    assert [one.broken for one in parse_drills((tmp_path / "drills.json").read_bytes())] == [[UNFINISHED]]


@pytest.mark.parametrize(
    "content", [b"", b"[]", b"{", b'{"x": 5}', b'{"x": {"name": 5}}', b'{"x": {}}', b"\xff", b"[" * 100_000]
)
async def test_files_that_are_no_outcome_are_only_files(empty: Desk, tmp_path: Path, content: bytes) -> None:
    for name in ("report.json", "figures.json", "drills.json"):
        (tmp_path / name).write_bytes(content)

    page = await empty.get("/reports")

    assert (page.status, "Audits" in page.words, "Fault drills" in page.words) == (200, False, False)
    assert (await empty.get("/reports/drills.json")).status == 200


def test_rows_are_bounded() -> None:
    rows = {str(number): {"name": "x"} for number in range(DRILLS_MAX + 1)}

    assert len(parse_drills(json.dumps(rows).encode())) == DRILLS_MAX


async def test_a_file_that_is_too_large_is_not_read_for_the_list(empty: Desk, tmp_path: Path) -> None:
    write_report(found(), str(tmp_path), title="large", command="c")
    with (tmp_path / "report.json").open("a") as file:
        file.write(" " * READ_BYTES_MAX)

    assert "proven" not in (await empty.get("/reports")).words


async def test_all_missing_messages_are_downloaded_however_many(empty: Desk, tmp_path: Path, monkeypatch) -> None:
    write_report(found(), str(tmp_path / "nightly"), title="t", command="c")
    address = "/report-files/nightly/missing.csv?download=1"
    assert address not in (await empty.get("/reports/nightly/report.html")).text
    content = "".join(f"id-{number},lost\n" for number in range(50_000))
    (tmp_path / "nightly" / "missing.csv").write_text(content)
    monkeypatch.setattr("cqs.admin.queries.reports.BYTES_MAX", len(content) // 2)

    assert address in (await empty.get("/reports/nightly/report.html")).text
    assert (await empty.get(address)).text == content
    assert "id-7,lost" in (await empty.get("/reports/nightly/missing.csv")).words
    assert (await empty.get("/report-files/..%2fsecret.txt?download=1")).status == 404
