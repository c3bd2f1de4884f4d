"""A node's heartbeat, as a release wrote it for the other nodes (`tests.compat.row_sample`)."""

from pathlib import Path

import msgspec
import pytest

from cqs.model.features import NAMES, ROW_OWNERS
from cqs.store.coordination import Node


@pytest.mark.parametrize("name", ["d1d58268", "85fd0ba6"])
def test_a_stored_heartbeat_keeps_its_fields_and_the_names_of_its_features(name):
    text = (Path(__file__).parent / "heartbeats" / f"{name}.json").read_bytes()

    node = msgspec.json.decode(text, type=Node)

    assert (node.incarnation, node.is_open, node.is_store_saturated) == ("node-1 5", True, True)
    assert node.knows(ROW_OWNERS) and set(node.features) <= set(NAMES)
    assert msgspec.json.decode(msgspec.json.encode(node)).items() >= msgspec.json.decode(text).items()
