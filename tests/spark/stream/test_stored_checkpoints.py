"""A stream that a release started goes on with its totals (`tests.compat.stream_sample`)."""

import pytest

from tests.compat.stored_suite import restrict
from tests.compat.stream_sample import DELAY_MS, copy_stream
from tests.spark.streams import run

LATER = ("version-2", "e94bc4af", "824d1d6e", "version-3", "version-4", "4d96ef32", "version-5", "25d5db66")


@pytest.mark.parametrize("release", ["f086ad4", *(pytest.param(name, marks=pytest.mark.extended) for name in LATER)])
def test_stream_continues_from_a_released_checkpoint(release, spark, tmp_path):
    expected = copy_stream(release, tmp_path)
    for read in (tmp_path / "journal").glob("node-[ab].*"):
        read.unlink()  # so that the totals can come only from the checkpoint

    figures = run(spark, tmp_path / "journal", output=tmp_path / "output", delay_ms=DELAY_MS)

    assert (expected["totals"]["acknowledged"], expected["waiting"]) == (38, 3)
    assert [figures["statement"][name] for name in ("ended", "open", "lost")] == [34, 3, 1]
    if release in ("version-4", "4d96ef32"):
        # These claimed the open messages also for the last 70 s, whose records of what waits were not judged yet.
        old = expected["statement"]
        text = old["text"].replace("14:54", "14:53")
        old |= {"judged_ms": old["until_ms"], "until_ms": old["until_ms"] - 70_000, "text": text}
    assert restrict(figures, expected) == expected
