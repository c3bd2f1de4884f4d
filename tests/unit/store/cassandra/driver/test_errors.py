"""The driver's errors that only their text tells apart, as the real driver raises them."""

import socket
from unittest.mock import Mock

import pytest
from cassandra.cluster import NoHostAvailable, ResponseFuture
from cassandra.connection import ConnectionShutdown

from cqs.clock import SystemClock
from cqs.store.cassandra import Options
from cqs.store.cassandra.checks import check_cassandra
from cqs.store.cassandra.driver.errors import reason_of_node, was_never_sent
from tests.tls import certificate
from tests.unit.store.cassandra.driver.fake_node import FakeNode


def send(pool):
    """Returns the error of a request whose only host has this pool."""
    session = Mock(_pools={"host": pool})
    response = ResponseFuture(session, Mock(), None, None, host="host")
    response.send_request()
    with pytest.raises(NoHostAvailable) as raised:
        response.result()
    return raised.value


def test_nothing_was_written_through_a_pool_that_is_shut_down():
    pool = Mock(is_shutdown=True)

    assert was_never_sent(send(pool))
    assert not pool.borrow_connection.called


def test_a_connection_that_breaks_while_sending_may_have_written():
    pool, connection = Mock(is_shutdown=False), Mock()
    pool.borrow_connection.return_value = connection, 1
    connection.send_msg.side_effect = ConnectionShutdown("closed")

    assert not was_never_sent(send(pool))
    assert connection.send_msg.called


def test_a_host_without_a_pool_has_no_connection():
    assert reason_of_node(send(None)) == "there is no connection to it."


async def advise(port, **options):
    (finding,) = await check_cassandra(Options(hosts=("127.0.0.1",), port=port, **options), SystemClock())
    return finding.to_do


async def test_the_doctor_recognizes_a_closed_port():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))

        assert (await advise(closed.getsockname()[1])).endswith("(cassandra, cassandra_port)")


@pytest.mark.parametrize(("has_tls", "advice"), [(False, "correct cassandra_user"), (True, "correct cassandra_tls,")])
async def test_the_doctor_recognizes_a_refused_login_and_an_untrusted_certificate(tmp_path, has_tls, advice):
    node = FakeNode(certificate(f"{tmp_path}/node") if has_tls else None)
    node.is_closed_to_strangers = True
    await node.start()
    try:
        to_do = await advise(node.port, tls=certificate(f"{tmp_path}/other").client if has_tls else None)
    finally:
        await node.stop()

    assert to_do.startswith(advice)
