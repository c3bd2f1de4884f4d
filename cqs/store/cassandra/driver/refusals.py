"""The statements that each host has refused, because of a guardrail or a missing permission.

Waiting does not end such a refusal, and many callers only try again later. So the first one is reported, whoever sent
the statement, and also if another host then accepted it.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

from cassandra import InvalidRequest, Unauthorized

from cqs.store.cassandra.driver.errors import describe_error
from cqs.store.cassandra.statements import Statement

QUIET_S = 15.0
"""How long a refusal is reported even if the host then accepts the statement. A guardrail may refuse only some
values."""
KEPT_S = 900.0
"""How long a refusal is reported if the statement is not sent to the host again."""
_TABLE = re.compile(r"\b(?:FROM|INTO|UPDATE) ([\w.]+)")
_NO_RULE = re.compile("Unable to perform authorization|Key length of")
"""Matches errors that are no refusals: the host could not read the permissions, or a client asked for a name that is
longer than any key."""


def is_refusal(error: object) -> bool:
    """Returns whether a coordinator refused the request by its rules, and so before it had any effect."""
    return isinstance(error, InvalidRequest | Unauthorized) and not _NO_RULE.search(str(error))


@dataclass(slots=True)
class _Refusal:
    text: str
    last_s: float
    lasts_s: float = KEPT_S


class Refusals:
    """Remembers which statements each host has refused lately, and why. Hosts are given by address, and a batch by its
    first statement. Belongs to one event loop."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self.found: dict[tuple[str, Statement], _Refusal] = {}

    def record(self, address: str, statement: Statement, error: Exception) -> None:
        """Records a refusal. Keeps the first reason, since later ones may differ in their numbers."""
        known = self.found.get((address, statement))
        what = f"{statement.cql.split()[0]} on the table {_TABLE.findall(statement.cql)[0]}"
        text = known.text if known else f"it refuses {what}: {describe_error(error)}"
        self.found[address, statement] = _Refusal(text, self._now_s())

    def record_success(self, address: str, statement: Statement) -> None:
        """Records that the host accepted the statement, so that an earlier refusal lasts only QUIET_S."""
        if known := self.found.get((address, statement)):
            known.lasts_s = QUIET_S

    def describe(self) -> dict[str, str]:
        """Returns, by host, its oldest refusal. Forgets those that are over."""
        now_s = self._now_s()
        self.found = {key: one for key, one in self.found.items() if now_s - one.last_s < one.lasts_s}
        return {address: one.text for (address, _), one in reversed(self.found.items())}
