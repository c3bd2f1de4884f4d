"""Damages a database file."""

BLOCK = 4_096


def zero(file, offset):
    with file.open("r+b") as opened:
        opened.seek(offset)
        opened.write(bytes(BLOCK))
