"""Fixtures that run a test with the blocking client and with the asynchronous one."""

import inspect

import pytest

from cqs.client import AsyncClient, Client, caller
from tests.support.patching import replace_in
from tests.unit.client.scripted import refuse

URL, FIFO = "http://q/0/orders", "http://q/0/orders.fifo"
UNAVAILABLE, THROTTLED = refuse(503, "ServiceUnavailable"), refuse(400, "RequestThrottled")


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    """The upper bounds of the pauses between attempts, which are skipped."""
    bounds = []
    replace_in(monkeypatch, caller, "random.uniform", lambda _, bound: bounds.append(bound) or 0)
    return bounds


@pytest.fixture(params=[AsyncClient, Client])
async def connect(request):
    clients = []

    def connect(url, **options):
        clients.append(request.param(url, **{"environ": {}} | options))
        return clients[-1]

    yield connect
    for client in clients:
        await finish(client.close())


async def finish(result):
    """Lets a test call either twin; the blocking one thus runs where an event loop does."""
    return await result if inspect.isawaitable(result) else result
