import pytest

from tests.contract.postgres.home import PostgresHome
from tests.contract.store.home import Maker


@pytest.fixture
async def home(postgres, clock):
    home = PostgresHome(postgres, clock)
    yield home
    await home.close()


@pytest.fixture
def make(clock):
    return Maker(clock)
