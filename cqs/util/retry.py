"""Exponential backoff. Clients and commands import it, so it loads no other module of CQS."""

from dataclasses import dataclass, field

_DOUBLINGS_MAX = 64


@dataclass(slots=True)
class Backoff:
    """The pauses between attempts, which double from `first_s` up to `max_s`."""

    first_s: float = 0.1
    max_s: float = 10.0
    failures: int = field(default=0, init=False)
    """The number of pauses that were taken since the last success."""

    def take_s(self) -> float:
        """Returns the next pause."""
        self.failures += 1
        return self.compute_s(self.failures)

    def compute_s(self, failures: int) -> float:
        """Returns the pause after this many failures in a row."""
        return min(self.first_s * 2.0 ** min(failures - 1, _DOUBLINGS_MAX), self.max_s)

    def reset(self) -> None:
        """Begins again with `first_s`, after a success."""
        self.failures = 0
