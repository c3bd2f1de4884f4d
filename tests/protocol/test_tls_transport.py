"""Two TlsTransports on a pair of sockets."""

import asyncio
import gc
import random
import socket
import ssl
import weakref
from types import SimpleNamespace

import pytest

from cqs.api.http.limits import DEFAULT_LIMITS
from cqs.api.http.tls import TlsTransport
from tests.support.tls import certificate
from tests.support.waiting import eventually


class Sink(asyncio.Protocol):
    def __init__(self):
        self.data, self.is_lost = bytearray(), False

    def data_received(self, data):
        self.data += data

    def connection_lost(self, exc):
        self.is_lost = True


@pytest.fixture
def tls(tmp_path):
    return certificate(str(tmp_path / "server"))


async def attach(end, context, name=None):
    sink = Sink()
    transport = TlsTransport(context, lambda: sink, name)
    await asyncio.get_running_loop().connect_accepted_socket(lambda: transport, end)
    return transport, sink


def watch_buffers(context, sizes):
    """A context whose sessions note how much is in their buffers, before each read and after each write."""

    def wrap_bio(incoming, outgoing, *more):
        session = context.wrap_bio(incoming, outgoing, *more)
        read, write = session.read, session.write
        session.read = lambda size: (sizes.append(incoming.pending), read(size))[1]
        session.write = lambda data: (write(data), sizes.append(outgoing.pending))[0]
        return session

    return SimpleNamespace(wrap_bio=wrap_bio)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_the_largest_request_arrives_whole_and_leaves_no_large_buffer(tls, version):
    sizes, (here, there) = [], socket.socketpair()
    tls.client.maximum_version = version
    server, sink = await attach(here, watch_buffers(tls.server, sizes))
    client, _ = await attach(there, watch_buffers(tls.client, sizes), "127.0.0.1")
    await asyncio.gather(server.shake_hands(), client.shake_hands())
    data = random.Random(1).randbytes(DEFAULT_LIMITS.body_bytes_max)

    client.write(data)
    await eventually(lambda: not client.get_write_buffer_size())
    client.close()

    await eventually(lambda: sink.is_lost)
    assert sink.data == data
    assert max(sizes) < 20_000


@pytest.mark.parametrize("data", [b"", b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x40\x00half"])
async def test_a_failed_handshake_is_freed_without_the_garbage_collector(tls, data):
    """A balancer's check of the port is one."""
    here, there = socket.socketpair()
    transport, _ = await attach(here, tls.server)
    with there:
        there.sendall(data)
    gc.disable()
    try:
        with pytest.raises(OSError, match=r"SSL|TLS"):
            await transport.shake_hands()
        left = weakref.ref(transport)
        del transport

        await eventually(lambda: left() is None)
    finally:
        gc.enable()
