"""The owner of a real connection on loopback."""

import os
import socket

from cqs.util.operators import find_peer_uid


def test_only_an_open_connection_has_an_owner():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        peer, own = client.getsockname(), server.getsockname()
        assert find_peer_uid(peer, own) == os.geteuid()
        assert find_peer_uid(("192.0.2.7", peer[1]), own) is None

        client.close()

        assert find_peer_uid(peer, own) is None
