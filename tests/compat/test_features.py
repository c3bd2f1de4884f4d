"""The table of stored features covers all that has been added to stored types since 0.4.0."""

import re

import msgspec

from cqs.model.features import BASELINE, FEATURES, NAMES, list_used
from cqs.model.identity import User
from cqs.model.queue import Queue
from tests.compat.server import HERE, ROOT
from tests.compat.stored_fields import ROOTS, list_fields

RELEASED = set((HERE / "stored_fields.txt").read_text().split())
"""Those of 0.4.0. The file is never edited."""
COVERED = {field for feature in FEATURES for field in feature.fields}
STORED = list_fields(*ROOTS)
TYPES = {field.partition(".")[0] for field in STORED}


def find_uncovered(fields):
    return sorted(fields - RELEASED - COVERED)


def test_each_new_stored_field_belongs_to_a_feature():
    assert not find_uncovered(STORED), (
        "An older version ignores these, and erases them. Add a row to cqs/model/features.py."
    )


def test_a_field_that_no_feature_covers_is_found():
    grown = msgspec.defstruct("Pool", [("owners", dict[str, User | None])])

    assert find_uncovered(list_fields(grown)) == ["Pool.owners"]


def test_no_released_or_covered_field_is_gone():
    assert not (RELEASED | COVERED) - STORED


def test_each_type_that_a_store_decodes_is_watched():
    texts = (path.read_text("utf-8") for path in (ROOT / "cqs/store").rglob("*.py"))

    assert {name for text in texts for name in re.findall(r"\bDefinitions\((?!Generic)(\w+)", text)} - TYPES == {"Node"}


def test_released_rows_stay_as_they_are():
    assert {one.name: one.format for one in FEATURES[:8]} == {
        **dict.fromkeys(["activity marks", "live servers", "windows", "cancelled webhooks"], 1),
        **{"pools": 2, "webhooks": 2, "shards": 3, "single delivery": 3},
    }


def test_all_names_of_the_last_release_are_announced():
    """That release takes a node that lacks one for an old one, and gives up the feature."""
    released = msgspec.json.decode((HERE / "heartbeats/85fd0ba6.json").read_bytes())["features"]

    assert list(NAMES[: NAMES.index(BASELINE.name) + 1]) == released


def test_a_new_row_has_its_own_name_and_the_next_format():
    """With a format that it knows, an older version would open the store."""
    new = FEATURES[8:]
    formats = [one.format for one in new if one.format > 1 or one.raises_version]

    assert len(set(NAMES)) == len(NAMES)
    assert formats == list(range(4, 4 + len(formats)))
    for one in new:  # Otherwise nothing would write its format.
        is_of_queues = any(field.startswith(("Queue.", "Settings.")) for field in one.fields)
        assert one.format == 1 or one.raises_version or is_of_queues, f"{one.name}: name a field of Queue or Settings"


def test_a_plain_queue_uses_no_feature():
    """A field that is true by default would lock older versions out of every queue."""
    assert not list_used(Queue(account="1", name="q", region="r", uid=0, created_ms=0, modified_ms=0))
