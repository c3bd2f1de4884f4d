"""The stream reads each file of a `journal_url` once, whatever happens to the storage, at the cost of the new ones."""

import json
import shutil
from pathlib import Path

import pytest

from cqs.journal.archive import HOUR_MS, open_archive
from spark_jobs.common.errors import JobError
from spark_jobs.stream import source
from spark_jobs.stream.source import ArchiveSource
from spark_jobs.streaming import reads_archive

START_MS = 1_767_225_600_000  # 2026-01-01


class World:
    """An archive, and a clock. `events` happen one at each pause of the stream."""

    def __init__(self, folder):
        self.folder, self.root, self.output = folder, folder / "archive", folder / "out"
        self.root.mkdir()
        self.archive, self.now_ms, self.events = open_archive(str(self.root)), START_MS, []

    def upload(self, name, behind_ms=0):
        (path := self.folder / f"{name}.jsonl.gz").write_text(name)
        self.archive.put(path, self.now_ms - behind_ms)

    def sleep(self, seconds):
        self.now_ms += seconds * 1_000
        assert self.now_ms < START_MS + 10 * HOUR_MS, "the stream makes no progress"
        if self.events:
            self.events.pop(0)()

    def follow(self, is_once=False):
        batches = ArchiveSource(self.archive, str(self.output), lambda: self.now_ms / 1_000, self.sleep)
        for number, paths in batches.follow(is_once=is_once):
            yield number, [Path(path).read_text() for path in paths]

    def drain(self):
        return list(self.follow(is_once=True))


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def test_old_hours_are_neither_listed_nor_remembered(world, monkeypatch):
    monkeypatch.setattr(source, "FILES_MAX", 7)
    names = [f"{hour:02}" for hour in range(60)]
    for name in names:
        world.now_ms += HOUR_MS
        world.upload(name)
    assert world.drain() == [(number, names[7 * number : 7 * number + 7]) for number in range(9)]
    shutil.rmtree(world.root / "2026-01-01")
    listed, list_folder = [], world.archive._list
    world.archive._list = lambda folder: listed.append(folder) or list_folder(folder)
    world.upload("behind", HOUR_MS)
    world.upload("ahead", -HOUR_MS)

    assert world.drain() == [(9, ["ahead", "behind"])]
    assert listed == ["2026-01-03/11", "2026-01-03/12", "2026-01-03/13"]
    [offset] = (world.output / "offsets").iterdir()
    assert len(json.loads(offset.read_text())["seen"]) == 4
    assert world.drain() == []


def test_archive_inside_the_output_is_kept(world):
    world.archive, world.output = open_archive(str(world.root.rename(world.folder / "incoming"))), world.folder
    world.upload("a")
    assert world.drain() == [(0, ["a"])]
    assert len(list(world.archive.list_all())) == 1


def test_interrupted_batch_runs_again(world):
    world.upload("a")
    assert next(world.follow()) == (0, ["a"])
    world.upload("b")
    assert world.drain() == [(0, ["a", "b"])]


def test_stream_waits_for_a_first_file_and_for_all_servers_after_an_outage(world, capsys):
    batches, away = world.follow(), world.folder / "away"
    world.events = [lambda: world.upload("a")]
    assert next(batches) == (0, ["a"])

    def come_back():
        world.now_ms += 5 * HOUR_MS
        away.rename(world.root)
        world.upload("b")

    world.events = [lambda: world.root.rename(away), come_back, lambda: world.upload("c")]
    assert next(batches) == (1, ["b", "c"])
    assert "can't be read" in capsys.readouterr().err


@pytest.mark.parametrize("error", [PermissionError, FileNotFoundError])
def test_file_that_fails_holds_up_no_other_and_is_read_hours_later(world, error):
    fetch = world.archive.fetch

    def refuse(key, target):
        if "bad" in key:
            raise error("refused")
        fetch(key, target)

    world.archive.fetch = refuse
    world.upload("bad")
    world.now_ms += 5 * HOUR_MS
    world.upload("good")
    with pytest.raises(JobError, match="can't be read: refused"):
        world.drain()
    batches = world.follow()
    assert next(batches) == (0, ["good"])
    world.archive.fetch = fetch
    assert next(batches) == (1, ["bad"])


def test_offset_of_version_1_is_continued(world):
    world.upload("a")
    world.upload("b")
    (world.output / "offsets").mkdir(parents=True)
    (world.output / "offsets" / "4").write_text(
        '{"batch":4,"hour_ms":1767222000000,"seen":["2026-01-01/00/a.jsonl.gz"],"failed":[],"version":1}'
    )
    assert world.drain() == [(5, ["b"])]


@pytest.mark.parametrize("text", ["", "[]", '{"batch":"4"}', '{"batch":4,"version":2}'])
def test_unusable_offset_is_refused(world, text):
    (world.output / "offsets").mkdir(parents=True)
    (world.output / "offsets" / "4").write_text(text)
    with pytest.raises(JobError, match="name a new --output"):
        world.drain()


def test_folder_above_the_archive_is_refused(world):
    world.upload("a")
    world.archive = open_archive(str(world.folder))
    with pytest.raises(JobError, match="name exactly the servers' journal_url"):
        world.drain()


def test_first_file_tells_the_kind_of_a_directory(world, monkeypatch):
    archive, plain, output = str(world.root), str(world.folder), str(world.output)
    monkeypatch.setattr("spark_jobs.streaming.time", world)
    world.events = [lambda: world.upload("a")]
    assert reads_archive([archive], output, is_once=False)
    assert not reads_archive([plain], output, is_once=False)
    with pytest.raises(JobError, match="name it alone"):
        reads_archive([archive, plain], output, is_once=False)
    world.drain()
    with pytest.raises(JobError, match="has read a journal_url"):
        reads_archive([plain], output, is_once=False)
