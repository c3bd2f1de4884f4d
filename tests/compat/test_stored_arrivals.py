"""The row of an imported message keeps the time of its arrival and its back-off."""

from cqs.model.message import Message, is_backing_off
from cqs.store import rows

ROW = (9437184, 1, 0, 1, 8, 3600009, "g", 80385215, b"\x81\xaaarrived_ms\x05", b"m")


def test_row_of_an_imported_message_is_read_and_written_alike() -> None:
    message = Message(9 << 80, "m", 8, visible_ms=3_600_009, group="g", sequence=1, arrived_ms=5)

    assert rows.decode(ROW) == message
    assert rows.encode(1, message) == ROW
    assert (message.arrival_ms, is_backing_off(message.sent_ms, message.visible_ms)) == (5, True)
