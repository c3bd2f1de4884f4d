"""Checks the ranges of call parameters, with SQS's error texts, and the batch rules that all three batch actions
share."""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import ClassVar, Protocol

from cqs.api.errors import to_wire_error
from cqs.errors import (
    BatchEntryIdsNotDistinct,
    EmptyBatchRequest,
    InvalidBatchEntryId,
    InvalidParameterValue,
    ReceiptHandleExpired,
    ReceiptHandleIsInvalid,
    SqsError,
    TooManyEntriesInBatchRequest,
)
from cqs.model import limits
from cqs.shapes.batches import BatchResultErrorEntry

_WAIT_RULE = "Must be >= 0 and <= {}, if provided."
_HIDE_RULE = "Must be between 0 and {}, if provided."


class Entry(Protocol):
    """Stands for an entry of any batch request."""

    @property
    def id(self) -> str: ...


class Batch(Protocol):
    """Stands for the request of any batch action."""

    QUERY_NAMES: ClassVar[Mapping[str, str]]

    @property
    def entries(self) -> Sequence[Entry]: ...


@lru_cache(256)
def read_receive(count: int | None, visibility_s: int | None, wait_s: int | None) -> tuple[int, int | None, int | None]:
    """Checks MaxNumberOfMessages, which is 1 by default, VisibilityTimeout and WaitTimeSeconds. Returns them with the
    times in milliseconds."""
    if count is not None and not 1 <= count <= limits.RECEIVE_COUNT_MAX:
        reason = f"Must be between 1 and {limits.RECEIVE_COUNT_MAX}, if provided."
        raise InvalidParameterValue.of(count, "MaxNumberOfMessages", reason)
    return (
        count or 1,
        None if visibility_s is None else visibility_ms(visibility_s, _HIDE_RULE),
        None if wait_s is None else _milliseconds("WaitTimeSeconds", wait_s, limits.WAIT_S_MAX, _WAIT_RULE),
    )


def visibility_ms(seconds: int, reason: str = "VisibilityTimeout must be an integer between 0 and {}.") -> int:
    """Checks VisibilityTimeout, and converts it to milliseconds."""
    return _milliseconds("VisibilityTimeout", seconds, limits.VISIBILITY_S_MAX, reason)


def delay_ms(seconds: int | None, seconds_max: int = limits.DELAY_S_MAX) -> int | None:
    """Checks DelaySeconds, if it is given, and converts it to milliseconds."""
    reason = "DelaySeconds must be >= 0 and <= {}."
    return None if seconds is None else _milliseconds("DelaySeconds", seconds, seconds_max, reason)


def page_limit(results: int | None) -> int | None:
    """Checks MaxResults, of which 0 counts as not given."""
    if results is not None and not 0 <= results <= limits.LIST_RESULTS_MAX:
        raise InvalidParameterValue(
            "Value for parameter MaxResults is invalid. "
            f"Reason: MaxResults must be an integer between 1 and {limits.LIST_RESULTS_MAX}."
        )
    return results or None


def check_entries(batch: Batch) -> list[str]:
    """Checks the rules that fail a whole batch call, in SQS's order. Returns the IDs."""
    entries = batch.entries
    if not entries:
        raise EmptyBatchRequest(batch.QUERY_NAMES["Entries"])
    if len(entries) > limits.BATCH_ENTRIES_MAX:
        raise TooManyEntriesInBatchRequest(len(entries))
    return check_ids(entries)


def check_ids(entries: Sequence[Entry]) -> list[str]:
    """Returns the IDs if they are valid and distinct."""
    ids = [entry.id for entry in entries]
    if not all(map(limits.BATCH_ENTRY_ID.fullmatch, ids)):
        raise InvalidBatchEntryId(next(one for one in ids if not limits.BATCH_ENTRY_ID.fullmatch(one)))
    if len(set(ids)) < len(ids):
        raise BatchEntryIdsNotDistinct(next(one for place, one in enumerate(ids) if one in ids[:place]))
    return ids


def failed_entry(entry_id: str, error: SqsError) -> BatchResultErrorEntry:
    """Converts an error into the failed entry of a batch result. As on AWS, an expired receipt handle has its own code
    and text here."""
    if isinstance(error, ReceiptHandleExpired):
        return BatchResultErrorEntry(
            id=entry_id, sender_fault=True, code=ReceiptHandleIsInvalid.__name__, message=error.reason
        )
    entry = to_wire_error(error)
    return BatchResultErrorEntry(id=entry_id, sender_fault=entry.is_sender, code=entry.query_code, message=error.text)


def split_entries(ids: list[str], errors: Sequence[SqsError | None]) -> tuple[list[str], list[BatchResultErrorEntry]]:
    """Returns the ids of a batch's entries that have succeeded, and the entries that have failed."""
    if not any(errors):
        return ids, []
    pairs = list(zip(ids, errors, strict=True))
    return [one for one, error in pairs if not error], [failed_entry(one, error) for one, error in pairs if error]


def _milliseconds(parameter: str, seconds: int, seconds_max: int, reason: str) -> int:
    if not 0 <= seconds <= seconds_max:
        raise InvalidParameterValue.of(seconds, parameter, reason.format(seconds_max))
    return seconds * 1000
