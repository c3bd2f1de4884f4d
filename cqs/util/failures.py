"""Detects background work that keeps failing, so that /ready can report it and ignore single failures."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass

FAILURES_MIN, LASTING_S = 3, 20.0
"""The failures in a row, and the time that they must span, before work is reported."""
RETRY_S = 60.0
"""How long a failure is remembered by default. Most work that has not failed again within this time is done, or no
longer needed."""
SUBJECTS_MAX = 1_000
"""The most failing subjects that are tracked for each kind of work. More would add nothing, since only the kind is
reported."""


@dataclass(slots=True)
class _Streak:
    began_s: float
    count: int = 0
    ends_s: float = 0.0
    reason: str = ""
    """The reported reason. It is set once the work keeps failing, and then kept, so that an alert stays the same
    one."""


class Failures:
    """Counts failures in a row, by kind of work and by its subject, such as a queue."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._streaks: dict[str, dict[str | int, _Streak]] = {}

    def record(self, work: str, subject: str | int, reason: str, retry_s: float = RETRY_S) -> None:
        """Counts one failure of work that is tried again within `retry_s`, if it is still needed."""
        now_s, streaks = self._now_s(), self._streaks.setdefault(work, {})
        streak = streaks.get(subject)
        if streak is None and len(streaks) >= SUBJECTS_MAX:
            return
        if streak is None or streak.ends_s <= now_s:
            streak = streaks[subject] = _Streak(now_s)
        streak.count, streak.ends_s = streak.count + 1, now_s + retry_s
        if streak.count >= FAILURES_MIN and now_s - streak.began_s >= LASTING_S:
            streak.reason = streak.reason or reason

    def clear(self, work: str, subject: str | int) -> None:
        """Forgets the failures of work that has succeeded."""
        self._streaks.get(work, {}).pop(subject, None)

    def list_troubles(self) -> dict[str, str]:
        """Returns a sentence for each kind of work that keeps failing. It names no subject, since /ready needs no
        login. Forgets what is over."""
        now_s, troubles = self._now_s(), {}
        for work, streaks in self._streaks.items():
            self._streaks[work] = kept = {subject: one for subject, one in streaks.items() if one.ends_s > now_s}
            if reason := next((one.reason for one in kept.values() if one.reason), ""):
                troubles[work] = f"Background work keeps failing ({work}): {reason}"
        return troubles
