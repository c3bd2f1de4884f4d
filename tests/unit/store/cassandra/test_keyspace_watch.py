from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cqs.cluster.cluster import build_standalone
from cqs.errors import Deposed, StoreUnavailable
from cqs.store.cassandra import keyspace_watch
from cqs.store.cassandra.options import Options


async def test_a_node_refuses_calls_while_its_keyspace_is_missing_newer_or_another(monkeypatch):
    monkeypatch.setattr(keyspace_watch, "whole", list)
    found = [[("secret", secret), ("schema_version", one)] for secret, one in (("01", "1"), ("01", "999"), ("02", "1"))]
    read = AsyncMock(side_effect=[StoreUnavailable("unconfigured table meta"), *found])
    store = SimpleNamespace(session=SimpleNamespace(read=read), secret=AsyncMock(return_value=b"\1"))
    watch = keyspace_watch.KeyspaceWatch(store, Options(hosts=("127.0.0.1",)))
    membership = build_standalone().membership
    watch.subscribe(membership.exclusion.follow_store)
    assert not membership.exclusion.may_refuse

    await watch.check()
    with pytest.raises(Deposed, match="is missing"):
        membership.check()
    await watch.check()
    membership.check()
    await watch.check()
    with pytest.raises(Deposed, match="version 999 now"):
        membership.check()
    await watch.check()
    with pytest.raises(Deposed, match="created anew"):
        membership.check()
