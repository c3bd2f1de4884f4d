"""What a real start makes of the configuration file and of the tags that it finds."""

import pytest

from tests.compat.server import Server, export

pytestmark = pytest.mark.slow
FILE = """
[[queue]]
name = "orders"
attributes = { MessageRetentionPeriod = "1h" }
tags = { "cqs:archive" = "kept" }
[[queue]]
name = "kept"
"""


def read_retention(server):
    names = ["MessageRetentionPeriod"]
    return server.call("GetQueueAttributes", "orders", AttributeNames=names)["Attributes"][names[0]]


def test_a_restart_keeps_what_cqs_set_did_until_the_file_is_edited(tmp_path):
    (file := tmp_path / "declared.toml").write_text(FILE)
    with Server(tmp_path, {"config": str(file)}) as server:
        server.run("set", "orders", "-a", "MessageRetentionPeriod=1d")
    with Server(tmp_path, {"config": str(file)}) as server:
        assert read_retention(server) == "86400"
    file.write_text(FILE.replace("1h", "2h"))
    with Server(tmp_path, {"config": str(file)}) as server:
        assert read_retention(server) == "7200"


@pytest.mark.parametrize("writer", ["strict server", pytest.param("0.9.0", marks=pytest.mark.extended)])
def test_an_archive_that_was_stored_as_a_plain_tag_takes_effect(tmp_path, tmp_path_factory, writer):
    (file := tmp_path / "declared.toml").write_text(FILE)
    release = [export("0a6593e3", tmp_path_factory.mktemp("release"))] if writer == "0.9.0" else []
    with Server(tmp_path, {"config": str(file), "strict": not release}, *release):
        pass
    with Server(tmp_path, {"config": str(file)}) as server:
        server.call("SendMessage", "orders", MessageBody="one")
        (message,) = server.receive("orders")
        server.call("DeleteMessage", "orders", ReceiptHandle=message["ReceiptHandle"])

        assert [one["Body"] for one in server.receive("kept")] == ["one"]
