"""The table of actions is complete, and agrees with `tests/data/actions.csv`. A new action needs no line there."""

import csv
import re

import pytest

from cqs.admin.routes import ROUTES, Page
from cqs.admin.security.roles import MANAGE
from cqs.api import families, operations
from cqs.client.caller import is_repeatable
from cqs.model import action_table
from cqs.model.action_table import ACTIONS, EXTENSIONS, SQS, UNRESTRICTED, is_in_role, list_needed, parse_table
from cqs.model.identity import Role
from cqs.shapes.sts import GetCallerIdentityRequest
from tests.unit.sources import ROOT

TABLES = {family.signing_name: getattr(action_table, family.signing_name.upper()) for family in families.FAMILIES}
RECORDED = list(csv.DictReader((ROOT / "tests/data/actions.csv").read_text(encoding="utf-8").splitlines()))
ROW = "CountSheep own queue read_only no size read no always none none GetQueueAttributes"


def test_table_agrees_with_the_record():
    for recorded in RECORDED:
        row = TABLES[recorded["family"]][recorded["action"]]
        found = {
            "permission": row.permission,
            "policy_must_admit": "+".join(ACTIONS[row.permission].permissions),
            "role": next(role for role in reversed(Role) if is_in_role(role, row.name)),
            "grantable": row.is_grantable,
            "own_account": row.resource == "server",
            "admission": row.admission,
            "recorded": row.effect == "logged",
            "auto_create": row.creates_queue,
            "passed_on": row.effect in ("read", "atomic"),
            "unsigned": row.resource == "token",
            "repeated": row.repeat,
            "routed": row.route != "none" and row.route,
            "extension": row.name in EXTENSIONS,
            "at_queue_url": row.resource == "queue",
        }
        said = {key: {"yes": True, "no": False}.get(word, word) for key, word in recorded.items()}
        assert {"family": recorded["family"], "action": row.name, **found} == said


def test_every_row_has_an_operation():
    values = [value if isinstance(value, tuple) else (value,) for value in vars(operations).values()]
    peers = (operations.LIST_MESSAGES, operations.COUNT_QUEUES, operations.DESCRIBE_QUEUE)
    served = {
        id(one.action) for some in values for one in some if isinstance(one, operations.Operation) and one not in peers
    }

    assert [name for table in TABLES.values() for name, row in table.items() if id(row) not in served] == []
    assert ACTIONS.keys() == {name for table in TABLES.values() for name in table}


def test_operation_without_a_row_is_refused():
    async def count_sheep(context, request: GetCallerIdentityRequest) -> None: ...

    assert operations.define(count_sheep, parse_table(f"heading\n{ROW}")).name == "CountSheep"
    with pytest.raises(LookupError, match="CountSheep has no row"):
        operations.define(count_sheep)


@pytest.mark.parametrize("column", range(len(ROW.split())))
def test_row_that_leaves_out_a_fact_is_refused(column):
    cells = ROW.split()
    del cells[column]

    with pytest.raises(ValueError, match="one valid word in each column"):
        parse_table("heading\n" + " ".join(cells))


@pytest.mark.parametrize(
    "rows", [ROW.replace("size", "large"), ROW.replace(" no ", " maybe "), f"{ROW} no", f"{ROW}\n{ROW}"]
)
def test_unknown_word_or_second_row_is_refused(rows):
    with pytest.raises(ValueError, match="CountSheep"):
        parse_table(f"heading\n{rows}")


def test_form_of_an_action_is_authorized_like_it():
    for table in TABLES.values():
        for row in table.values():
            assert set(row.permissions) <= table.keys(), row.name
            main = table[row.permission]
            assert (row.resource, row.role, row.is_grantable) == (main.resource, main.role, main.is_grantable), row.name
            assert row.user_policy == main.user_policy, row.name


def test_extension_counts_as_actions_of_aws_and_those_as_themselves():
    for name, row in ACTIONS.items():
        if name not in EXTENSIONS:
            assert row.user_policy in ("same", "exempt"), name
        elif row.user_policy not in ("exempt", "refused"):
            assert [one.partition(":")[2] for one in list_needed(name)] == row.user_policy.split("+"), name


def test_no_further_action_is_exempt_from_a_users_policy():
    assert sorted(UNRESTRICTED) == [
        "AssumeRoleWithWebIdentity",
        "ConfirmSubscription",
        "DescribeCluster",
        "GetCallerIdentity",
        "HealthCheck",
    ]


def test_rows_of_one_name_agree_where_the_family_is_not_known():
    for table in TABLES.values():
        for name, row in table.items():
            differing = {one for one in row.__struct_fields__ if getattr(row, one) != getattr(ACTIONS[name], one)}
            assert differing <= {"resource", "is_grantable"}, name


def test_read_only_role_changes_nothing():
    changing = [name for name, row in ACTIONS.items() if row.role is Role.READ_ONLY and row.effect != "read"]

    assert changing == ["ConfirmSubscription"]


def test_console_asks_only_for_permissions_that_have_rows():
    asked = {route.permission if isinstance(route, Page) else route.needs for route in ROUTES}
    for path in (*(ROOT / "admin").rglob("*.py"), *(ROOT / "admin").rglob("*.html")):
        asked |= set(re.findall(r"""\b(?:may|may_on_queue|check|queue)\(["']([A-Z]\w+)""", path.read_text("utf-8")))

    assert asked - ACTIONS.keys() == {None, MANAGE}


def test_client_repeats_by_the_row_and_not_by_the_name():
    assert is_repeatable("GetQueueUrl", {}) and "GetSheep" not in SQS and not is_repeatable("GetSheep", {})
    assert is_repeatable("SendMessage", {"QueueUrl": "a.fifo"}) and not is_repeatable("SendMessage", {"QueueUrl": "a"})
    assert not is_repeatable("CancelMessages", {})
