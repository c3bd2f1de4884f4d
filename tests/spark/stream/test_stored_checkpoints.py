"""A stream that a release started goes on with its totals (`tests.compat.stream_sample`)."""

import re

import pytest

from tests.compat.stored_suite import restrict
from tests.compat.stream_sample import DELAY_MS, copy_stream, leave_out_ages
from tests.spark.streams import run

WITHOUT_CENSUS = ("version-2", "e94bc4af", "824d1d6e", "version-3", "version-4", "4d96ef32", "version-5", "25d5db66")
WITH_WAITS = ("waits-1",)
LATER = (*WITHOUT_CENSUS, "d1d58268", *WITH_WAITS)
FIRST_OPEN_MS = 1_790_000_000_012


@pytest.mark.parametrize("release", ["f086ad4", *(pytest.param(name, marks=pytest.mark.extended) for name in LATER)])
def test_stream_continues_from_a_released_checkpoint(release, spark, tmp_path, monkeypatch):
    expected = copy_stream(release, tmp_path)
    if release not in WITH_WAITS:
        leave_out_ages(monkeypatch)
    for read in (tmp_path / "journal").glob("node-[ab].*"):
        read.unlink()  # so that the totals can come only from the checkpoint

    figures = run(spark, tmp_path / "journal", output=tmp_path / "output", delay_ms=DELAY_MS)

    assert (expected["totals"]["acknowledged"], expected["waiting"]) == (38, 3)
    assert [figures["statement"][name] for name in ("ended", "open", "lost")] == [34, 3, 1]
    if release in ("f086ad4", *WITHOUT_CENSUS) and (old := expected.get("statement")):
        # Releases claimed the open messages without a census, by records of the oldest message alone.
        unseen = " No census has shown the open messages of 3 queues since 2026-09-21 14:13."
        old["text"] = re.sub(r"14:5\d", "14:13", old["text"]) + unseen
        old |= {"judged_ms": old.get("judged_ms", old["until_ms"]), "until_ms": FIRST_OPEN_MS}
        for window in old["windows"]:
            window["verdict"] = window["verdict"].replace("proven", "pending")
    assert restrict(figures, expected) == expected
    statuses = [row.status for row in spark.read.parquet(str(tmp_path / "output/waits")).collect()]
    assert statuses.count("waiting") == 3 and (len(statuses) == 38 or release not in WITH_WAITS)
