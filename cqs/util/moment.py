"""Parses and writes points in time as people type them."""

import re
from datetime import datetime, time, tzinfo

from cqs.util.duration import parse_duration_ms

EXAMPLES = "09:00, 2027-01-08 09:00, 2027-01-08T09:00+01:00 or 30m (ago)"
_AGO = re.compile(r"([0-9.]+ ?[a-z]+)(?: ago)?")
_SHORT_HOUR = re.compile(r"(?:^|(?<=[ T]))(?=[0-9]:)")
_UTC = re.compile(r" ?UTC$", re.IGNORECASE)
_TIME_OF_DAY = re.compile(r"[0-9]{2}:")


def parse_moment_ms(text: str, now_ms: int, zone: tzinfo | None = None) -> int:
    """Returns the Unix time of a text like one of EXAMPLES, or 0 for an earlier time. A time without a date is today's.
    One without an offset or "UTC" is in `zone`, by default the local one. Raises ValueError."""
    given = _SHORT_HOUR.sub("0", _UTC.sub("Z", text.strip()))
    try:
        if ago := _AGO.fullmatch(given):
            return max(0, now_ms - parse_duration_ms(ago[1]))
        if _TIME_OF_DAY.match(given):
            clock = time.fromisoformat(given)
            moment = datetime.combine(datetime.fromtimestamp(now_ms / 1_000, clock.tzinfo or zone), clock)
        else:
            moment = datetime.fromisoformat(given)
        at_ms = max(0, round(moment.replace(tzinfo=moment.tzinfo or zone).timestamp() * 1_000))
        write_moment(at_ms, zone)  # The last hours of the year 9999 can be read, but not written.
    except (ValueError, OverflowError, OSError) as error:
        raise ValueError(f"{text[:80]!r} is not a time such as {EXAMPLES}") from error
    return at_ms


def write_moment(at_ms: int, zone: tzinfo | None = None) -> str:
    """Returns a text with the zone's offset, which `parse_moment_ms` reads as exactly this time."""
    moment = datetime.fromtimestamp(at_ms / 1_000, zone).astimezone(zone)
    return moment.isoformat(" ", "milliseconds" if at_ms % 1_000 else "seconds")
