"""Cassandra's rows of three users that dc1 created again, deleted and disabled, before each logged out in dc2."""

import json

import pytest

from tests.compat.server import HERE
from tests.unit.store.cassandra.user_edits import NEW, Side, Table, trust


def open_sample(name):
    table = Table()
    for kind, key, *cells in map(json.loads, (HERE / f"user_edits/{name}.jsonl").read_text().splitlines()):
        table.rows["dc1", kind, key] = cells
    return Side(table, "dc1", []).accounts


async def test_a_trust_that_one_side_removed_is_gone():
    """In this sample, dc1 removed the subject `removed`, and then dc2 added `late`."""
    (bob,) = (await open_sample("trusts").identities()).users

    assert bob.trusts == (trust("kept"),)


@pytest.mark.parametrize("name", ["parted", "4d96ef32", "25d5db66"])
async def test_the_stored_edits_are_applied(name):
    accounts = open_sample(name)

    users = {one.name: (one.role, one.is_enabled) for one in (await accounts.identities()).users}

    assert users == {"bob": ("read_only", True), "disabled": ("operator", False)}
    assert await accounts.user_with_password("bob", NEW)
