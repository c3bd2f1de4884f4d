"""The circuit breaker of one Redis server: a pure state machine. With it a dead server costs its own queues a few
microseconds instead of a timeout per call, and the queues on other servers nothing.

    closed ──FAILURES_MAX failures in a row──► open ──after a jittered pause──► half-open: ONE probe
      ▲                                          ▲                                   │
      └───────────── the probe succeeds ─────────┼───────────────────────────────────┤
                                                 └──── the probe fails: pause * 2 ◄──┘

A new connection that has passed its greeting counts as a successful probe, whatever is left of the pause.
"""

import random

from cqs.util.retry import Backoff

FAILURES_MAX = 3
PAUSE_MIN_MS, PAUSE_MAX_MS = 200, 5_000
_BACKOFF = Backoff(PAUSE_MIN_MS / 1_000, PAUSE_MAX_MS / 1_000)


class Breaker:
    """Pauses calls to a server that keeps failing, and lets one through now and then to test it. Not thread-safe. Times
    are given by the caller, in ms of any monotonic clock."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self.failures = 0
        """How many calls have failed in a row. While it is 0, every call is allowed and a success changes nothing."""
        self._failed_probes = 0
        self._closed_again_ms: float | None = None
        self._is_probing = False

    @property
    def is_open(self) -> bool:
        return self._closed_again_ms is not None

    def may_call(self, now_ms: float) -> bool:
        """Returns whether this call is allowed. When half-open, the first caller is the probe and all others are
        refused."""
        if self._closed_again_ms is None:
            return True
        if self._is_probing or now_ms < self._closed_again_ms:
            return False
        self._is_probing = True
        return True

    def succeeded(self) -> None:
        self.failures = 0
        self._failed_probes = 0
        self._closed_again_ms = None
        self._is_probing = False

    def abandoned(self) -> None:
        """Records that the call ended without a result; if it was the probe, the next caller becomes the probe."""
        self._is_probing = False

    def failed(self, now_ms: float) -> None:
        self.failures += 1
        if self._is_probing:
            self._failed_probes += 1
        if self._is_probing or self.failures >= FAILURES_MAX:
            self._is_probing = False
            pause_ms = 1_000 * _BACKOFF.compute_s(1 + self._failed_probes)
            self._closed_again_ms = now_ms + pause_ms * (0.5 + self._rng.random() / 2)
