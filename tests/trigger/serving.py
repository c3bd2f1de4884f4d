"""Serves a trigger's URL on loopback."""

import socket
from contextlib import asynccontextmanager

import pytest
from aiohttp import web


@pytest.fixture
def port():
    """Bound, but it refuses connections until it is served."""
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        yield port


@asynccontextmanager
async def serve(port, handler):
    runner = web.ServerRunner(web.Server(handler), shutdown_timeout=0.01)
    await runner.setup()
    await web.SockSite(runner, port).start()
    try:
        yield
    finally:
        await runner.cleanup()
