"""The hosts are separate from each other and from the machine, and the network's faults take effect."""

import socket
from pathlib import Path

import pytest

from tests.hosts.network import Network
from tests.hosts.setups import needs_network

pytestmark = [pytest.mark.extended, needs_network]


def describe_machine():
    return socket.gethostname(), socket.if_nameindex(), Path("/etc/resolv.conf").read_text(), Path.cwd()


def test_two_networks_have_the_same_addresses_and_leave_the_machine_alone():
    before = describe_machine()
    with Network() as first, Network() as second:
        one, other = first.add_host("one"), second.add_host("other")

        assert one.address == other.address
        assert one.run("hostname", "--fqdn").stdout == "one.example.com\n"
        assert other.run("getent", "hosts", "one", check=False).stdout == ""
        assert "default" not in first.switch.run("ip", "route").stdout
        assert describe_machine() == before


def test_a_cut_drops_packets_until_it_is_healed(network):
    server, client = network.add_host("server"), network.add_host("client")
    with server.entered(), socket.create_server(("", 80)), client.entered():
        network.cut(server)
        with pytest.raises(TimeoutError):
            socket.create_connection(("server", 80), 0.5)
        network.heal()
        with socket.create_connection(("server", 80), 30) as connection:
            assert connection.getsockname()[0] == client.address


def test_the_second_name_server_answers_for_a_silent_one(network):
    network.records["moved.example.com"] = ["10.0.0.99"]
    network.name_servers[0].is_silent = True

    found = network.add_host("client").run("getent", "ahostsv4", "moved", env={"RES_OPTIONS": "timeout:1"})

    assert found.stdout.startswith("10.0.0.99 ")
    assert "moved.example.com" in network.name_servers[1].queries
