"""The contract of moves on the store in memory."""

import pytest

from cqs.store.memory import MemoryStore
from tests.contract.moves.site import open_site
from tests.contract.moves.suite import MovesContract, SwitchContract


class TestInMemory(MovesContract, SwitchContract):
    @pytest.fixture
    async def site(self, clock):
        store = MemoryStore(clock)
        await store.open()
        async with open_site(store, clock) as site:
            yield site
