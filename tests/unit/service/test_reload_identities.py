"""A node that can't read what other data centres have revoked says so."""

from functools import partial
from types import SimpleNamespace

from cqs.errors import StoreUnavailable
from cqs.service.datacenters.identities import reload_identities
from cqs.testing.clock import ManualClock
from cqs.util.failures import Failures
from cqs.util.tasks import keep_running


async def test_reads_that_keep_failing_are_a_trouble_until_one_succeeds():
    clock, troubles = ManualClock(), []
    failures = Failures(clock.monotonic_s)

    async def reload():
        troubles.append([one.works[0].name for one in failures.list_troubles()])
        if len(troubles) <= 3:
            raise StoreUnavailable("The read timed out.")
        if len(troubles) == 5:
            engine.accounts = None

    cluster, accounts = SimpleNamespace(global_store=object()), SimpleNamespace(reload=reload)
    engine = SimpleNamespace(clock=clock, cluster=cluster, accounts=accounts)
    await keep_running(clock, partial(reload_identities, engine), failures)

    assert troubles == [[], [], [], ["identities"], []]
