import pytest

from cqs.client import Client
from cqs.consumer import App

# The plug-in is found by its entry point only where CQS is installed.
from cqs.testing.plugin import _cqs_session_server, cqs_server, cqs_settings  # noqa: F401


@pytest.fixture
def app(cqs_server):  # noqa: F811
    return App(pool="jobs")


@pytest.fixture
def client(cqs_server):  # noqa: F811
    with Client() as client:
        yield client
