"""A stream waits for the census before it says whether a FIFO message was overtaken or lost."""

import pytest

from tests.spark.stream.servers import DELAY_MS, Counted, ids, listed

pytestmark = pytest.mark.extended


def test_lost_message_is_not_also_overtaken(spark, tmp_path):
    servers = Counted(spark, tmp_path)
    payments = servers.queue("payments.fifo")
    lost, overtaken = (servers.send(payments, 2, group) for group in "ab")

    def count(*stored):
        servers.count(payments, stored)
        servers.journals[0].record_counted(servers.clock.now_ms())

    count(*lost, *overtaken)
    servers.consume(payments, lost[1])
    servers.consume(payments, overtaken[1])
    early = servers.read(2 * DELAY_MS)
    count(overtaken[0])
    found = servers.read(2 * DELAY_MS)

    assert (early["statement"]["violations"], early["statement"]["lost"]) == (0, 0)
    assert (listed(found), found["totals"]["fifo_order"], found["statement"]["violations"]) == (ids(lost[0]), 1, 1)
