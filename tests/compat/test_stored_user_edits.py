"""Cassandra's rows of three users that dc1 created again, deleted and disabled, before each logged out in dc2."""

import json

from tests.compat.server import HERE
from tests.unit.store.cassandra.test_user_edits import NEW, Side, Table


async def test_the_stored_edits_are_applied():
    table = Table()
    for kind, name, *cells in map(json.loads, (HERE / "user_edits/parted.jsonl").read_text().splitlines()):
        table.rows["dc1", kind, name] = cells
    accounts = Side(table, "dc1", []).accounts

    users = {one.name: (one.role, one.is_enabled) for one in (await accounts.identities()).users}

    assert users == {"bob": ("read_only", True), "disabled": ("operator", False)}
    assert await accounts.user_with_password("bob", NEW)
