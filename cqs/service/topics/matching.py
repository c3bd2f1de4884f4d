"""Finds the subscriptions whose filters a message matches. The work grows with both, so it is done in steps (see
`cqs.util.steps`)."""

from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

from cqs.model.filters import documents, parser
from cqs.model.filters.index import TRY_COST, PatternIndex
from cqs.model.topic import Notification, Subscription
from cqs.service.topics.recipient import Recipient
from cqs.util.steps import Steps


class _Filters(NamedTuple):
    """Holds a topic's recipients, and their positions by what their filters look at."""

    recipients: list[Recipient]
    unfiltered: list[int]
    by_attributes: PatternIndex
    by_body: PatternIndex


class Matcher:
    """Matches messages against the filters of some subscriptions, which it compiles for the first message."""

    def __init__(self, subscriptions: Sequence[Subscription]) -> None:
        self._subscriptions = subscriptions
        self._filters: _Filters | None = None

    @cached_property
    def everyone(self) -> list[Recipient] | None:
        """The recipients of every message, or None if a subscription has a filter."""
        if any(one.filter_policy for one in self._subscriptions):
            return None
        return [Recipient(one) for one in self._subscriptions if one.is_receiving]

    def match(self, notifications: Sequence[Notification]) -> Steps[list[list[Recipient]]]:
        """Returns the recipients of each checked message, in the order of their subscriptions."""
        if self._filters is None:
            yield sum(len(one.filter_policy) for one in self._subscriptions)
        if self._filters is None:  # Another call may have compiled them while this one waited for its turn.
            self._filters = yield from self._compile()
        (recipients, unfiltered, by_attributes, by_body), matches = self._filters, []
        for one in notifications:
            numbers = unfiltered.copy()
            if by_attributes:
                yield sum(TRY_COST + len(each.value) for each in one.attributes)
                width = 1 + sum(each.value.count(b",") for each in one.attributes)
                numbers += yield from by_attributes.find(documents.read_attributes(one.attributes), width)
            if by_body:
                yield len(one.message)
                width = 1 + (one.message.count(",") if "[" in one.message else 0)
                numbers += yield from by_body.find(documents.read_body(one.message), width)
            matches.append([recipients[number] for number in sorted(numbers)])
        return matches

    def _compile(self) -> Steps[_Filters]:
        recipients, unfiltered, on_attributes, on_body = [], [], {}, {}
        for number, one in enumerate(one for one in self._subscriptions if one.is_receiving):
            yield 0  # The caller has announced the cost of all.
            recipients.append(Recipient(one))
            pattern = parser.parse(one.filter_policy, one.is_body_filtered) if one.filter_policy else None
            if pattern is None:
                unfiltered.append(number)
            elif one.is_body_filtered:
                on_body[number] = pattern
            else:
                on_attributes[number] = pattern
        return _Filters(recipients, unfiltered, PatternIndex(on_attributes), PatternIndex(on_body))
