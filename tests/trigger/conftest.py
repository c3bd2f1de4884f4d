import pytest

from cqs.client import Client

# The plug-in is found by its entry point only where CQS is installed.
from cqs.testing.plugin import _cqs_session_server, cqs_server, cqs_settings  # noqa: F401


class Queue:
    def __init__(self, client, name, attributes):
        self.client, self.name = client, name
        self.url = client.create_queue(name, attributes=attributes)

    def send(self, *bodies, **members):
        for body in bodies:
            self.client.call("SendMessage", QueueUrl=self.url, MessageBody=body, **members)

    def count(self):
        """Visible and in flight."""
        names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        attributes = self.client.get_queue_attributes(self.url, names)
        return tuple(int(attributes[name]) for name in names)


@pytest.fixture
def create(cqs_server):  # noqa: F811
    def create(name, **attributes):
        fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if name.endswith(".fifo") else {}
        return Queue(client, name, {"VisibilityTimeout": "600"} | fifo | attributes)

    with Client(cqs_server.url) as client:
        yield create
