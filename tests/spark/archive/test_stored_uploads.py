"""What a release's servers uploaded is read, and its stream over that goes on (`tests.compat.upload_sample`)."""

import gzip
import shutil

import pytest

from cqs.telemetry.journal.archive import HOUR_MS, open_archive
from cqs.telemetry.journal.reader import decode_events
from cqs.telemetry.journal.uploading import upload_pending
from cqs.testing.clock import ManualClock
from spark_jobs.journal.archive import find_first_hour_ms, read_file
from tests.compat.interface_lists import read_list
from tests.compat.stored_suite import restrict
from tests.compat.stream_sample import leave_out_ages
from tests.compat.upload_sample import copy_uploads, run_stream

pytestmark = pytest.mark.parametrize(
    "release", ["7e5a629c", *(pytest.param(name, marks=pytest.mark.extended) for name in ("4d96ef32", "25d5db66"))]
)
FIRST_HOUR_MS = 1_789_999_200_000  # 2026-09-21, 14:00


def test_uploaded_files_are_found_in_their_hours_and_read(release, tmp_path):
    totals = copy_uploads(release, tmp_path)["totals"]
    shutil.copytree(tmp_path / "later", tmp_path / "archive", dirs_exist_ok=True)
    archive = open_archive(str(tmp_path / "archive"))

    keys = [entry.key for entry in archive.list_hours(FIRST_HOUR_MS, FIRST_HOUR_MS + 3 * HOUR_MS)]
    lines = [line for key in keys for line in gzip.decompress(read_file(archive, key)).splitlines()]
    names = [event.event for line in lines for event in decode_events(line)]

    assert find_first_hour_ms(archive) == FIRST_HOUR_MS
    assert sorted(tmp_path / "archive" / key for key in keys) == sorted((tmp_path / "archive").rglob("*.gz"))
    assert (names.count("sent"), names.count("deleted")) == (39, totals["deleted"])


def test_only_files_that_the_release_had_not_uploaded_are_uploaded(release, tmp_path):
    copy_uploads(release, tmp_path)
    uploaded = {path.name for folder in ("archive", "later") for path in (tmp_path / folder).rglob("*.gz")}
    waiting = {path.name for path in (tmp_path / "journal").glob("*.gz")} - uploaded
    (root := tmp_path / "empty").mkdir()

    list(upload_pending(tmp_path / "journal", open_archive(str(root)), ManualClock()))

    assert len(waiting) == 3
    assert {path.name for path in root.rglob("*.gz")} == waiting


def test_stream_continues_from_a_released_offset_and_watermark(release, spark, tmp_path, monkeypatch):
    """The file that had failed is read at last, and its lines are behind the watermark."""
    expected = copy_uploads(release, tmp_path)
    for read in (tmp_path / "archive").rglob("*.gz"):
        if not read.match("node-b.*.000002.jsonl.gz"):
            read.write_bytes(gzip.compress(b"A bad line, if the stream reads this file again.\n"))
    shutil.copytree(tmp_path / "later", tmp_path / "archive", dirs_exist_ok=True)

    leave_out_ages(monkeypatch)
    figures = run_stream(spark, tmp_path)

    assert (expected["totals"]["acknowledged"], expected["totals"]["late_lines"], expected["gaps"]) == (39, 1, [])
    assert restrict(figures, expected) == expected
    page = (tmp_path / "output" / "cqs_audit.prom").read_text().splitlines()
    assert [metric for metric in read_list("audit_metrics") if f"# TYPE {metric}" not in page] == []
