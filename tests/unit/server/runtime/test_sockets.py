"""Sockets: only loopback by default, free ports, and the error if a port is not available."""

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from cqs.config.settings import Listening
from cqs.errors import CannotStart, ConfigError
from cqs.server.runtime.sockets import advertised_url, is_local, list_own_urls, local_url, open_sockets
from tests.support.patching import replace_in


@contextmanager
def opened(listening: Listening) -> Iterator[list[socket.socket]]:
    sockets = open_sockets(listening)
    try:
        yield sockets
    finally:
        for one in sockets:
            one.close()


@pytest.mark.usefixtures("ipv6")
def test_the_default_is_both_loopback_addresses_and_port_0_is_the_same_on_both() -> None:
    with opened(Listening(port=0)) as sockets:
        found = [one.getsockname()[:2] for one in sockets]

    port = found[0][1]
    assert found == [("127.0.0.1", port), ("::1", port)]
    assert port > 0
    assert is_local(Listening())


@pytest.mark.usefixtures("ipv6")
def test_a_port_that_is_taken_on_one_loopback_address_is_refused_and_leaves_the_other_free() -> None:
    with opened(Listening(port=0)) as (first, second):
        port = second.getsockname()[1]
        first.close()
        with pytest.raises(CannotStart, match=rf"^port {port} on ::1 is in use"):
            open_sockets(Listening(port=port))
        with opened(Listening(host="127.0.0.1", port=port)) as (only,):
            assert only.getsockname() == ("127.0.0.1", port)


@pytest.mark.usefixtures("ipv6")
def test_port_0_passes_over_a_port_that_is_taken_on_the_second_address(monkeypatch: pytest.MonkeyPatch) -> None:
    with opened(Listening(port=0)) as (first, second):
        taken = second.getsockname()[1]
        first.close()
        offered = [taken]

        class Socket(socket.socket):
            def bind(self, address):
                super().bind((address[0], offered.pop()) if offered else address)

        replace_in(monkeypatch, "cqs.server.runtime.sockets", "socket.socket", Socket)
        with opened(Listening(port=0)) as sockets:
            ports = [one.getsockname()[1] for one in sockets]

    assert ports[0] == ports[1] != taken


@pytest.mark.parametrize("code", [errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL])
def test_a_machine_without_ipv6_listens_on_ipv4(monkeypatch: pytest.MonkeyPatch, code: int) -> None:
    def create(family, kind):
        if family == socket.AF_INET6:
            raise OSError(code, "no IPv6")
        return socket.socket(family, kind)

    replace_in(monkeypatch, "cqs.server.runtime.sockets", "socket.socket", create)

    with opened(Listening(port=0)) as (only,):
        assert only.getsockname()[0] == "127.0.0.1"
    with pytest.raises(CannotStart, match=r"^can't listen on ::1 "):
        open_sockets(Listening(host="::1,127.0.0.1", port=0))


def test_a_listed_address_of_another_machine_is_not_left_out() -> None:
    with pytest.raises(CannotStart, match=r"^can't listen on 192\.0\.2\.1 "):
        open_sockets(Listening(host="127.0.0.1,192.0.2.1", port=0, is_open_to_network=True))


def test_all_addresses_of_a_name_get_the_same_port() -> None:
    with opened(Listening(host="localhost", port=0)) as sockets:
        assert len({one.getsockname()[1] for one in sockets}) == 1


def test_an_address_that_the_machine_lacks_is_left_out_if_it_has_another(monkeypatch: pytest.MonkeyPatch) -> None:
    """As `localhost` in a container without IPv6."""
    found = [(socket.AF_INET6, 0, 0, "", ("2001:db8::1", 0, 0, 0)), (socket.AF_INET, 0, 0, "", ("127.0.0.1", 0))]
    replace_in(monkeypatch, "cqs.server.runtime.sockets", "socket.getaddrinfo", lambda *_, **__: found)

    with opened(Listening(host="two", port=0, is_open_to_network=True)) as (only,):
        assert only.getsockname()[0] == "127.0.0.1"


def test_a_family_that_the_machine_lacks_is_left_out_too(monkeypatch: pytest.MonkeyPatch) -> None:
    unknown = 99
    found = [(unknown, 0, 0, "", ("::1", 0, 0, 0)), (socket.AF_INET, 0, 0, "", ("127.0.0.1", 0))]
    replace_in(monkeypatch, "cqs.server.runtime.sockets", "socket.getaddrinfo", lambda *_, **__: found)

    with opened(Listening(host="two", port=0)) as (only,):
        assert only.getsockname()[0] == "127.0.0.1"

    replace_in(monkeypatch, "cqs.server.runtime.sockets", "socket.getaddrinfo", lambda *_, **__: found[:1])
    with pytest.raises(CannotStart, match=r"^can't listen on ::1 port 9324: Address family not supported"):
        open_sockets(Listening(host="two"))


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "192.0.2.1", "127.0.0.1,::"])
def test_network_is_refused_unless_named(host: str) -> None:
    with pytest.raises(ConfigError, match=rf"^host: {host} is reachable.*--open-to-network"):
        open_sockets(Listening(host=host, port=0))
    assert not is_local(Listening(host=host))


def test_network_is_served_when_callers_prove_who_they_are() -> None:
    (only,) = open_sockets(Listening(host="0.0.0.0", port=0), is_checked=True)
    assert only.getsockname()[0] == "0.0.0.0"
    only.close()


def test_network_is_served_when_named() -> None:
    with opened(Listening(host="0.0.0.0", port=0, is_open_to_network=True)) as (only,):
        assert only.getsockname()[0] == "0.0.0.0"


def test_unknown_host_is_named() -> None:
    with pytest.raises(ConfigError, match=r"^host: 'no.such.host.invalid' is neither an address"):
        open_sockets(Listening(host="no.such.host.invalid", port=0))


def test_taken_port_is_named() -> None:
    with opened(Listening(port=0)) as (first, *_):
        port = first.getsockname()[1]
        with pytest.raises(CannotStart, match=rf"^port {port} on 127\.0\.0\.1 is in use; .*CQS_PORT"):
            open_sockets(Listening(port=port))


def test_address_of_another_machine_is_named() -> None:
    with pytest.raises(CannotStart, match=r"^can't listen on 192\.0\.2\.1 port 9324"):
        open_sockets(Listening(host="192.0.2.1", is_open_to_network=True))


@pytest.mark.parametrize(
    ("listening", "endpoint"),
    [
        (Listening(), "http://127.0.0.1:9324"),
        (Listening(host="localhost"), "http://localhost:9324"),
        (Listening(host="0.0.0.0"), "http://127.0.0.1:9324"),
        (Listening(host="0.0.0.0,::"), "http://127.0.0.1:9324"),
        (Listening(host="::"), "http://[::1]:9324"),
        (Listening(host="::1"), "http://[::1]:9324"),
        (Listening(tls_cert="a.pem", tls_key="b.pem"), "https://127.0.0.1:9324"),
    ],
)
def test_endpoint_is_what_a_local_client_can_reach(listening: Listening, endpoint: str) -> None:
    assert local_url(listening) == endpoint
    assert local_url(listening, 9325) == endpoint.replace("9324", "9325")


def test_a_node_that_listens_on_all_addresses_is_reached_by_its_machines_name(monkeypatch: pytest.MonkeyPatch) -> None:
    replace_in(monkeypatch, "cqs.server.runtime.sockets", "socket.gethostname", lambda: "api-1")

    assert advertised_url(Listening(host="0.0.0.0", port=9324)) == "http://api-1:9324"
    assert advertised_url(Listening(host="::", port=9324, tls_cert="cert.pem")) == "https://api-1:9324"
    assert advertised_url(Listening(host="0.0.0.0,::", port=9324)) == "http://api-1:9324"
    assert advertised_url(Listening(host="10.0.0.7", port=9324)) == "http://10.0.0.7:9324"
    assert advertised_url(Listening(host="0.0.0.0", port=0)) == ""


def test_a_pod_knows_the_names_of_its_namespaces_services(tmp_path, monkeypatch):
    (tmp_path / "resolv.conf").write_text("search shop.svc.example.com example.com\n\nnameserver 192.0.2.1\n")
    monkeypatch.setattr("cqs.server.runtime.sockets.RESOLVER_FILE", tmp_path / "resolv.conf")

    urls = list_own_urls(Listening(host="0.0.0.0"), {"MY_CQS_SERVICE_HOST": "192.0.2.2", "HOME": "/"})

    machine = f"http://{socket.gethostname().lower()}.example.com"
    assert {"http://my-cqs.shop", "http://my-cqs.shop.svc.example.com", machine} < set(urls)
    assert "http://my-cqs.example.com" not in urls
