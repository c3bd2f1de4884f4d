import gzip
import io

import pytest

from cqs.errors import UnreadableText
from cqs.util.text import decode_text, read_all, read_lines, read_text

TEXT = "Müller\n\n\U0001f600 a\u2028b\x85c\rd\nlast\n"


class Trickle(io.BytesIO):
    def read1(self, size=-1):
        return super().read1(1)


@pytest.mark.parametrize("end", ["\n", "\r\n"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_encoding_mark_and_line_ends_make_no_difference(tmp_path, encoding, mark, end):
    data = (mark + TEXT.replace("\n", end)).encode(encoding)
    (tmp_path / "file").write_bytes(data)
    assert read_text(tmp_path / "file") == TEXT
    for source in io.BytesIO(data), Trickle(data):
        assert list(read_lines(source, "file")) == TEXT.split("\n")[:-1]


@pytest.mark.parametrize(
    ("data", "lines"), [(b"", []), (b"\xef\xbb\xbf", []), (b"a", ["a"]), (b"a\r\nb\r", ["a", "b"])]
)
def test_the_last_line_needs_no_end(data, lines):
    assert list(read_lines(io.BytesIO(data), "file")) == lines


@pytest.mark.parametrize("kind", [io.BytesIO, Trickle])
def test_lines_before_another_encoding_are_read_and_the_error_names_the_line(kind):
    lines = read_lines(kind(b"1\n2\nM\xfcller\n4\n"), "names.txt")
    assert [next(lines), next(lines)] == ["1", "2"]
    with pytest.raises(
        UnreadableText, match=r"^names\.txt, line 3: byte 0xFC is not valid UTF-8\. Save it as UTF-8\.$"
    ):
        next(lines)


@pytest.mark.parametrize("data", ["a".encode("utf-32"), "a".encode("utf-32-be"), b"\xff\xfea\0b", b"cut \xc3"])
def test_utf_32_and_text_cut_inside_a_character_are_refused(data):
    with pytest.raises(UnreadableText, match="file, line 1"):
        decode_text(data, "file")


def test_a_compressed_file_is_named_as_such():
    with pytest.raises(UnreadableText, match=r"it is compressed\. Unpack it"):
        decode_text(gzip.compress(b"a"), "file")


def test_a_line_of_a_pipe_is_yielded_before_more_is_read():
    source = Trickle(b"a\nb\n")
    assert (next(read_lines(source, "-")), source.tell()) == ("a", 2)


def test_a_source_is_read_up_to_the_limit_and_no_further():
    assert read_all(Trickle(b"1234"), "file", 4) == b"1234"
    source = Trickle(b"123456789")
    with pytest.raises(OSError, match="larger than the limit") as refusal:
        read_all(source, "file", 4)
    assert (refusal.value.filename, source.tell()) == ("file", 5)


@pytest.mark.parametrize("kind", [io.BytesIO, Trickle])
def test_lines_before_one_that_is_too_long_are_read(kind):
    source = kind(b"1234\n1234\n" + b"x" * 1_000_000)
    lines = read_lines(source, "file", 4)
    assert [next(lines), next(lines)] == ["1234", "1234"]
    with pytest.raises(UnreadableText, match="file, line 3: it is longer than"):
        next(lines)
    assert source.tell() < 100_000


@pytest.mark.parametrize("kind", [io.BytesIO, Trickle])
def test_the_limit_applies_to_each_line_that_ends_in_cr(kind):
    assert list(read_lines(kind(b"12\r345\r6\r7890\r"), "file", 4)) == ["12", "345", "6", "7890"]
