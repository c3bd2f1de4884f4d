"""The bounds of the gc_grace of claims, which schema.cql explains."""

from cqs.store.cassandra.dedup.in_doubt import YOUNG_MS
from cqs.store.cassandra.dedup.rows import TTL_MS_MIN
from tests.unit.store.cassandra.graces import graces_of_today

EXPIRED_CLAIM_BYTES = 80
"""With the 64 characters of a content-based id."""


def test_a_delete_is_remembered_until_its_notice_has_expired_and_its_window_is_over() -> None:
    assert graces_of_today()["claims"] * 1_000 >= max(TTL_MS_MIN, YOUNG_MS)


def test_expired_claims_take_less_than_100_mb_at_a_thousand_sends_a_second() -> None:
    assert graces_of_today()["claims"] * 1_000 * EXPIRED_CLAIM_BYTES < 100_000_000
