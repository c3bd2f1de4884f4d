"""A node that can't read what other data centres have revoked says so."""

from types import SimpleNamespace

from cqs.errors import StoreUnavailable
from cqs.service.datacenters import identities
from cqs.testing.clock import ManualClock
from cqs.util.failures import Failures


async def test_reads_that_keep_failing_are_a_trouble_until_one_succeeds():
    clock, troubles = ManualClock(), []
    failures = Failures(clock.monotonic_s)

    async def reload():
        troubles.append([one.works[0].name for one in failures.list_troubles()])
        if len(troubles) <= 6:
            raise StoreUnavailable("The read timed out.")
        if len(troubles) == 8:
            engine.accounts = None

    cluster, accounts = SimpleNamespace(global_store=object()), SimpleNamespace(reload=reload)
    engine = SimpleNamespace(clock=clock, cluster=cluster, accounts=accounts)
    with failures.collect():
        await identities.build_loop(engine).run()

    assert troubles == [[]] * 6 + [["identities"], []]
