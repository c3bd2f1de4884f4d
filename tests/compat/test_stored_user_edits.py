"""Cassandra's rows of three users that dc1 created again, deleted and disabled, before each logged out in dc2."""

import json

import pytest

from tests.compat.server import HERE
from tests.unit.store.cassandra.user_edits import NEW, Side, Table


@pytest.mark.parametrize("name", ["parted", "4d96ef32", "25d5db66"])
async def test_the_stored_edits_are_applied(name):
    table = Table()
    for kind, key, *cells in map(json.loads, (HERE / f"user_edits/{name}.jsonl").read_text().splitlines()):
        table.rows["dc1", kind, key] = cells
    accounts = Side(table, "dc1", []).accounts

    users = {one.name: (one.role, one.is_enabled) for one in (await accounts.identities()).users}

    assert users == {"bob": ("read_only", True), "disabled": ("operator", False)}
    assert await accounts.user_with_password("bob", NEW)
