"""No stored feature is written without its guard, which keeps older versions away from data that they would misread.

A feature of queues is guarded by its row alone. Any other takes a call of `require`, which can be forgotten.
"""

import re
import sqlite3
from contextlib import closing

import pytest

from cqs.model import features
from tests.compat.encrypted_sample import MASTER_KEY
from tests.compat.server import ROOT, Server
from tests.compat.topic_sample import write_topics


def add_restricted_user(server):
    server.run("user", "add", "shop", "--send", "orders")


def add_trust(server):
    server.run("user", "add", "shop", "--role=operator", "--issuer=kubernetes", "--audience=cqs", "--subject=shop")


def send_message(server):
    server.call("CreateQueue", QueueName="orders")
    server.call("SendMessage", "orders", MessageBody="x")


FIRST_USES = {
    features.IDENTITY_POLICIES: ({}, add_restricted_user),
    features.SEALED_SECRETS: ({}, write_topics),
    features.ENCRYPTED_MESSAGES: ({"encrypt_messages": True, "master_key": MASTER_KEY}, send_message),
    features.TRUSTS: ({}, add_trust),
}
"""The settings of a new server, and the calls that make it store the feature's data."""


def test_each_new_feature_is_of_queues_or_is_imported_by_its_guard():
    """Ruff refuses an import that is not used."""
    source = "".join(path.read_text("utf-8") for path in (ROOT / "cqs").rglob("*.py"))
    imports = re.findall(r"from cqs\.model\.features import (\([^)]*|.*)", source)
    new = features.FEATURES[features.FEATURES.index(features.BASELINE) + 1 :]
    unused = {name for name, one in vars(features).items() if one in new and one.is_guarded}
    unused -= set(re.findall(r"\w+", " ".join(imports)))

    for name in unused:
        is_of_queues = any(field.startswith(("Queue.", "Settings.")) for field in getattr(features, name).fields)
        assert is_of_queues, f"Call require({name}) before the feature's first write."


def test_each_feature_that_raises_the_version_has_a_first_use():
    missing = [one.name for one in features.FEATURES if one.raises_version and one not in FIRST_USES]

    assert not missing, "Add these to FIRST_USES."


@pytest.mark.slow
@pytest.mark.parametrize("feature", FIRST_USES, ids=lambda one: one.name)
def test_first_use_raises_the_version_of_the_store(feature, tmp_path):
    settings, use = FIRST_USES[feature]
    with Server(tmp_path, {"journal": "off", **settings}) as server:
        use(server)

    with closing(sqlite3.connect(tmp_path / "data/messages.db")) as store:
        (version,) = store.execute("SELECT value FROM meta WHERE name = 'schema_version'").fetchone()
    assert version == feature.format, "Call backend.require before the feature's first write."
