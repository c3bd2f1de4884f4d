"""Times are read as people type them."""

from datetime import UTC, datetime, timedelta, timezone

import pytest

from cqs.util.moment import parse_moment_ms, write_moment

TOKYO = timezone(timedelta(hours=9))


def at(text):
    return round(datetime.fromisoformat(text).timestamp() * 1_000)


NOW_MS = at("2027-01-08T20:00Z")


@pytest.mark.parametrize(
    ("text", "zone", "expected"),
    [
        ("09:00", UTC, "2027-01-08T09:00Z"),
        (" 9:00:30", UTC, "2027-01-08T09:00:30Z"),
        ("04:00", TOKYO, "2027-01-09T04:00+09:00"),
        ("04:00+09:00", UTC, "2027-01-09T04:00+09:00"),
        ("2027-01-08 9:00", TOKYO, "2027-01-08T00:00Z"),
        ("2027-01-08", UTC, "2027-01-08T00:00Z"),
        ("2027-01-08T09:00Z", TOKYO, "2027-01-08T09:00Z"),
        ("2027-01-08 09:00:30 UTC", TOKYO, "2027-01-08T09:00:30Z"),
        ("09:00 utc", TOKYO, "2027-01-08T09:00Z"),
        ("30m", TOKYO, "2027-01-08T19:30Z"),
        ("1.5h ago", UTC, "2027-01-08T18:30Z"),
        ("999999d", UTC, "1970-01-01T00:00Z"),
    ],
)
def test_a_time_is_read_in_its_zone(text, zone, expected):
    assert parse_moment_ms(text, NOW_MS, zone) == at(expected)


@pytest.mark.parametrize("text", ["", "30", "0900", "25:00", "9am", "yesterday", "-5m", "9999-12-31T23:59-12:00"])
def test_anything_else_is_refused(text):
    with pytest.raises(ValueError, match="is not a time such as 09:00"):
        parse_moment_ms(text, NOW_MS, UTC)


@pytest.mark.parametrize("zone", [None, UTC, TOKYO])
@pytest.mark.parametrize("at_ms", [NOW_MS, NOW_MS + 1, NOW_MS + 999])
def test_a_written_time_is_read_back_exactly(zone, at_ms):
    assert parse_moment_ms(write_moment(at_ms, zone), 0, UTC) == at_ms
