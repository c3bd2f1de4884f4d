"""Every option has a complete row, and what derives from the table has every option."""

from dataclasses import MISSING, fields

import pytest

from cqs.admin.forms.parse import Form
from cqs.admin.forms.problems import Problems
from cqs.admin.forms.queue import PLAIN, read_settings, write_settings
from cqs.config import queue_reference
from cqs.model.flow import Flow
from cqs.model.options.kinds import SECONDS
from cqs.model.options.table import ATTRIBUTES, AUTOSCALER_TAGS, FLOW_TAGS, POOL_TAGS, TAGS, Fits, QueueAttribute
from cqs.model.pool import Pool
from cqs.model.queue import QueueName, Settings
from cqs.model.sharding.sla import Sla
from tests.unit.sources import ROOT

ROWS = ATTRIBUTES | TAGS


@pytest.mark.parametrize(
    ("struct", "rows", "others"),
    [
        (Settings, ATTRIBUTES.values(), ["is_sse_asked"]),
        (Pool, POOL_TAGS, ["version", "tenants"]),
        (Flow, FLOW_TAGS, []),
        (Sla, AUTOSCALER_TAGS.values(), ["low", "high", "is_dry_run"]),
    ],
)
def test_each_field_has_one_row(struct, rows, others):
    declared = [one.field for one in rows if one.field]

    assert sorted(declared + others) == sorted(struct.__struct_fields__), "see cqs/model/options/table.py"


def test_no_fact_has_a_default():
    assert all(one.default is MISSING for one in fields(QueueAttribute))


@pytest.mark.parametrize("name", ROWS)
def test_row_is_complete(name):
    row, kind = ROWS[name], ROWS[name].kind

    assert row.help.endswith(".")
    assert kind.allowed
    if name in ATTRIBUTES:
        assert row.field and row.label
        assert row.fits in (Fits.ALL, Fits.FIFO)
    else:
        assert name.startswith("cqs:")
        assert not row.field or row.fits in (Fits.POOLS, Fits.AUTOSCALED) or row in FLOW_TAGS
    if kind.unit or kind.high:
        assert kind.unit and kind.low < kind.high
        scale = 1_000 if kind.unit == SECONDS and row.field.endswith("_ms") else 1
        assert kind.read(str(kind.high)) == kind.high * scale


@pytest.mark.parametrize("name", ATTRIBUTES)
def test_default_is_a_valid_value(name):
    row = ATTRIBUTES[name]
    default = getattr(Settings(), row.field)

    assert row.parse(row.kind.write(default)) == default


def test_console_reads_back_what_it_shows():
    form = Form([*write_settings(Settings()).items()])
    with Problems() as problems:
        read = read_settings(form, problems, QueueName("0" * 12, "q"), "", is_fifo=True)

    assert Settings(**read) == Settings()
    assert read.keys() >= {one.field for one in PLAIN}


def test_page_is_current():
    assert (ROOT / "docs/reference/queue-options.md").read_text() == queue_reference.as_markdown(), "run `make docs`"
