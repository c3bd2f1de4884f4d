"""`cqs journal tail` on a finished file that is damaged."""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from cqs.cli import cli
from cqs.commands import journal as command
from cqs.errors import CannotStart
from cqs.journal.files import files_of, finish_leftovers
from tests.unit.journal_bench import JournalBench


def begun(text: bytes) -> bytes:
    """The beginning of a gzip file, from which all of the text can be read."""
    packer = zlib.compressobj(wbits=31)
    return packer.compress(text) + packer.flush(zlib.Z_FULL_FLUSH)


def cut_short(text: bytes) -> bytes:
    return begun(text + b'{"v":2,"no')


def with_a_wrong_checksum(text: bytes) -> bytes:
    return gzip.compress(text)[:-8] + bytes(8)


def with_garbage_inside(text: bytes) -> bytes:
    return begun(text + b" " * 10_000) + b"\xff" * 20


@pytest.fixture(params=[cut_short, with_a_wrong_checksum, with_garbage_inside])
def folder(tmp_path: Path, request: pytest.FixtureRequest) -> Path:
    damage: Callable[[bytes], bytes] = request.param
    bench = JournalBench(tmp_path)
    bench.send("one", "two")
    bench.flush()
    bench.journal.writing.abandon()
    finish_leftovers(tmp_path)
    [file] = files_of(tmp_path)
    file.path.write_bytes(damage(gzip.decompress(file.path.read_bytes())))
    return tmp_path


def test_tail_prints_what_is_readable_and_says_that_the_rest_is_damaged(folder: Path) -> None:
    result = CliRunner().invoke(cli, ["journal", "--dir", str(folder), "tail"])

    assert result.stdout.count('"event":"sent"') == 2
    assert isinstance(result.exception, CannotStart)
    assert "the rest can't be read" in str(result.exception)


def test_what_is_readable_is_followed_up_to_the_damage(folder: Path) -> None:
    shown: list[str] = []

    with pytest.raises(CannotStart, match=r"\.gz is damaged: "):
        shown.extend(command._followed(folder, {}))

    assert "".join(shown).count('"event":"sent"') == 2
