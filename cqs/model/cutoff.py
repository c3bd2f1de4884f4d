"""The cutoff of a move, which tells the messages that a queue held at one moment from those that came later.

An address begins with the time of its node's clock. So with several nodes, no single address can be the cutoff:

    node A, at 12:00:00                     node B, whose clock is 3 s behind
    ───────────────────                     ─────────────────────────────────
    starts a redrive of an archive
    moves m back to its queue               a consumer deletes m: archived with an address of 11:59:58
    finds m below 12:00:00, moves it again

The addresses of one process always increase, however. For the last seconds, the cutoff therefore has the highest
address of each process.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from cqs.errors import InvalidParameterValue
from cqs.model import ids

PROCESSES_MAX = 1_000
_PROCESS_MASK = (1 << ids.INCARNATION_BITS) - 1


@dataclass(frozen=True, slots=True)
class Cutoff:
    """Holds the addresses below `floor`, and each address up to the highest one of its process in `highest`."""

    floor: int
    highest: Mapping[int, int] = field(default_factory=dict)

    def __contains__(self, address: int) -> bool:
        return address < self.floor or address <= self.highest.get(address & _PROCESS_MASK, -1)

    def __str__(self) -> str:
        return ",".join(map(ids.text_of, [self.floor, *self.highest.values()]))

    @property
    def end(self) -> int:
        """A number above every address that the cutoff holds."""
        return max(self.floor, max(self.highest.values(), default=0) + 1)

    def extend(self, addresses: Iterable[int]) -> Cutoff:
        """Returns a cutoff that also holds these addresses."""
        ascending = sorted([*self.highest.values(), *addresses])
        return Cutoff(self.floor, {address & _PROCESS_MASK: address for address in ascending})


def parse_cutoff(text: str) -> Cutoff:
    """Returns the cutoff whose `str` is this text. Raises InvalidParameterValue."""
    parts = text.split(",", PROCESSES_MAX)
    addresses = [address for part in parts if (address := ids.parse(part)) is not None]
    if len(addresses) < len(parts):
        raise InvalidParameterValue("The cutoff of the move is not valid. Load the page again.")
    return Cutoff(addresses[0]).extend(addresses[1:])
