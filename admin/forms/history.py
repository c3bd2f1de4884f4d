"""Reads the periods and the ranges of time in the forms about a topic's history. Functions raise BadInput."""

from cqs.model.history import DAY_MS, RETENTION_DAYS_MAX
from cqs.model.limits import MOVE_RATE_MAX
from cqs.service.history.rules import TAG_MS_MIN, Span
from cqs.util.duration import parse_duration_ms

from .filter import parse_filter
from .parse import BadInput, Form
from .problems import Problems

SEARCH_FIELDS = ("text", "id", "group", "attribute", "json", "since", "until")
_UNITS = (("d", DAY_MS), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1))


def read_period_ms(form: Form, name: str) -> int:
    """Reads the field as a length of time with its unit, of up to the longest retention."""
    text = form.word(name)
    try:
        period_ms = parse_duration_ms(text)
    except ValueError:
        period_ms = 0
    if not 0 < period_ms <= RETENTION_DAYS_MAX * DAY_MS or text[-1].isdigit():
        raise BadInput(f"Enter a time of up to {RETENTION_DAYS_MAX}d with its unit, such as 30m, 12h or 7d.", name)
    return period_ms


def read_retention_ms(form: Form, *, is_fifo: bool) -> int:
    """Reads the field `retention`."""
    retention_ms = read_period_ms(form, "retention")
    if is_fifo and retention_ms % DAY_MS:
        raise BadInput("A FIFO topic keeps its history for whole days, such as 7d.", "retention")
    if retention_ms < TAG_MS_MIN:
        raise BadInput(f"A history keeps its messages for at least {write_period(TAG_MS_MIN)}.", "retention")
    return retention_ms


def write_period(period_ms: int) -> str:
    """Returns the text that `read_period_ms` reads as this period, in the largest unit that fits."""
    return next(f"{period_ms // size}{unit}" for unit, size in _UNITS if period_ms % size == 0)


def read_span(form: Form, now_ms: int) -> Span:
    """Reads the fields `since`, `until` and `rate` of a replay."""
    with Problems() as problems:
        with problems.check("since"):
            wanted = parse_filter({name: form.word(name) for name in ("since", "until")}, now_ms)
            if wanted.since_ms is None:
                raise BadInput("Enter the time from which to replay.")
            if wanted.since_ms > now_ms:
                raise BadInput("This time is in the future. A time without a zone is in UTC.")
            if wanted.until_ms == 0:
                raise BadInput("This time is before every message.", "until")
        with problems.check("rate"):
            rate = form.number("rate", "Messages per second", 1, MOVE_RATE_MAX, 0)
    return Span(wanted.since_ms or 0, wanted.until_ms, rate)
