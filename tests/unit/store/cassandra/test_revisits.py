"""When the fixed schedule reads a stretch of a busy queue again."""

import re

from cqs.store.cassandra.addresses import at_of_ms
from cqs.store.cassandra.revisits import DAY_MS, MINUTE_MS, list_aged
from tests.unit.sources import ROOT


def test_a_message_is_read_again_soon_after_its_last_hint_could_be_delivered():
    table = (ROOT / "cqs/store/cassandra/schema.cql").read_text().partition("EXISTS messages")[2]
    sent_ms = 1_700_000_000_000
    delivered_ms = sent_ms + int(re.findall(r"gc_grace_seconds = (\d+)", table)[0]) * 1_000

    aged = list_aged(4 * DAY_MS, delivered_ms, delivered_ms + 30 * MINUTE_MS)

    assert any(low <= at_of_ms(sent_ms) < high for low, high in aged)
