"""Who counts as local, and what a stranger reads of a refusal."""

import pytest

from cqs.cluster.exclusion import LEASE_EXPIRED
from cqs.util.disclosure import UNAVAILABLE, is_local, redact_refusal


@pytest.mark.parametrize(
    ("peer", "host", "expected"),
    [
        ("::1", b"[::1]:9324", True),
        ("192.0.2.1", b"192.0.2.1:9324", True),
        ("192.0.2.1", b"localhost", True),
        ("192.0.2.7", b"localhost", False),
        ("192.0.2.7", b"192.0.2.7", False),
        ("127.0.0.1", b"example.com", False),
        ("", b"localhost", False),
    ],
)
def test_both_the_peer_and_the_host_must_be_this_machine(peer, host, expected):
    assert is_local(peer, [(b"Host", host)], "192.0.2.1") is expected
    assert not is_local(peer, [(b"Host", host), (b"Via", b"proxy")], "192.0.2.1")


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("", ""),
        ("draining", "draining"),
        ("This server can't use the database. PostgreSQL at db7: no.", "This server can't use the database."),
        (f"{LEASE_EXPIRED} Cassandra at db7: no.", LEASE_EXPIRED.partition(" It serves")[0]),
        ("/data/messages.db is gone.", UNAVAILABLE),
    ],
)
def test_only_a_known_opening_is_kept(reason, expected):
    assert redact_refusal(reason) == expected
