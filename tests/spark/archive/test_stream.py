"""The stream in Spark: on a bucket, and with reads that fail."""

import gzip
import json
import time

import pytest

from cqs.journal.archive import open_archive
from spark_jobs import streaming
from spark_jobs.stream.reading import process_files, sort_out
from tests.compat.stream_sample import DELAY_MS, copy_stream
from tests.s3_server import serve_s3

WHOLE = gzip.compress(b"one\ntwo\n")


def test_only_wrong_bytes_are_damage(tmp_path):
    contents = {"whole": WHOLE, "joined": WHOLE * 2, "cut": WHOLE[:-3], "padded": WHOLE + bytes(9), "text": b"text"}
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "unreadable").mkdir()

    whole, damaged = sort_out([f"{tmp_path}/{name}" for name in (*contents, "unreadable", "removed", "unmounted/a")])

    assert whole == {f"{tmp_path}/{name}" for name in ("whole", "joined", "unreadable", "unmounted/a")}
    assert damaged == {f"{tmp_path}/{name}" for name in ("cut", "padded", "text")}


@pytest.mark.extended
def test_file_whose_read_failed_is_read_again(spark, tmp_path):
    flaky, damaged, removed = (tmp_path / f"{name}.jsonl.gz" for name in ("a b%20[c]", "damaged", "removed"))
    flaky.write_bytes(bytes(len(WHOLE)))
    damaged.write_bytes(b"no gzip")
    counts = []

    def count(lines):
        try:
            counts.append(len(lines.select("path", "text").collect()))
        finally:
            flaky.write_bytes(WHOLE)

    for paths in ([flaky, damaged], [damaged], [removed]):
        process_files(spark.newSession(), [f"file:{path}" for path in paths], count)

    assert counts == [2, 0, 0]


@pytest.mark.extended
def test_released_stream_continues_on_a_bucket(spark, tmp_path, monkeypatch):
    expected, output = copy_stream("e94bc4af", tmp_path), tmp_path / "output"
    monkeypatch.setattr(streaming, "start_session", lambda *args, **kwargs: spark)
    monkeypatch.setattr(streaming, "stop_session", lambda spark: None)
    with serve_s3() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        for path in (tmp_path / "journal").glob("*.gz"):
            for ago_s in (0, 7_200):
                open_archive("s3://journal/a").put(path, int(time.time() - ago_s) * 1_000)

        code = streaming.main(["s3://journal/a", "--once", f"--output={output}", f"--delay-ms={DELAY_MS}"])

    figures = json.loads((output / "figures.json").read_text())
    assert code != 2
    assert figures["totals"].items() >= expected["totals"].items()
