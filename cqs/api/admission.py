"""Limits the memory of calls in progress. A call begins at once, waits, or is shed: refused before it has had any
effect. Each call, or group of calls, holds a permit for some bytes of one of two budgets, `calls` or `answers`:

| `admission` in `cqs.model.action_table` | holds | of | until |
|---|---|---|---|
| urgent | nothing | | |
| poll | each message's size, or the largest while that is unknown | `answers` | the poll has ended |
| page | a page | `answers` | it has ended |
| size | its size, and ENTRY_BYTES for each message | `calls` | it has ended |
| (a request to the console that reads messages) | a page, then its size | `answers` | it is written |
| (a large answer) | its size | `answers` | it is written |

Both budgets are shared fairly (`cqs.util.fair_semaphore`) by account, action, and queue or topic. So a flood of sends
leaves memory for other queues, and for the receives or the purge that would relieve its own. Deletes and changes of
visibility are urgent, since refusing them would only have the message delivered again.

The budgets bound only memory: the calls that they admit still compete for the CPU and the store. There the executor
(`cqs.api.executor`) and Cassandra's scheduler (`cqs.store.cassandra.driver.scheduler`) let consumers go first.
"""

from collections.abc import Hashable

from cqs.errors import Overloaded
from cqs.model import limits
from cqs.model.action_table import Action
from cqs.service.peek import PAGE_BYTES_MAX
from cqs.shapes.shape import Shape
from cqs.store.interface import READ_AT_ONCE
from cqs.util.fair_semaphore import FairSemaphore, Permit

CALLS_BYTES = 48_000_000
ENTRY_BYTES = 32_000
"""What a message weighs besides its size, so that the number of small ones in progress is limited too."""
ANSWERS_BYTES_MIN = 64_000_000
PEEK_BYTES = PAGE_BYTES_MAX + READ_AT_ONCE * limits.MESSAGE_SIZE_MAX
WAITING_SHARE = 0.75
"""The share of the memory for requests that waiting calls may use. The rest is left to calls in progress, and to queues
for which no call waits."""
_NAME_LENGTH_MAX = 300


class Admission:
    """Bounds the memory of calls in progress, by making further calls wait or shedding them. Belongs to one event loop.
    `shed_count` counts the calls shed since the start."""

    def __init__(
        self, requests_bytes_max: int = 256_000_000, answers_bytes_max: int = 256_000_000, burst_s: float = 5.0
    ) -> None:
        self.calls = FairSemaphore(CALLS_BYTES, burst_s)
        self.answers = FairSemaphore(max(answers_bytes_max, ANSWERS_BYTES_MIN), burst_s)
        self.shed_count = 0
        self._waiting_bytes = 0
        self._waiting_bytes_max = requests_bytes_max * WAITING_SHARE

    @property
    def waiting_count(self) -> int:
        return self.calls.waiting_count + self.answers.waiting_count

    def create_permit(self, account: str, action: Action, target: str) -> Permit:
        """Returns the permit of a call for the queue or topic of this name. It holds no bytes yet."""
        return Permit(
            self.answers if action.admission in ("poll", "page") else self.calls, (account, action.name, target)
        )

    async def reserve_page(self, key: Hashable) -> Permit:
        """Reserves room to read a page of messages outside the API; the caller releases it. Raises Overloaded."""
        permit = Permit(self.answers, key)
        try:
            if not permit.try_acquire(PEEK_BYTES):
                await permit.wait(PEEK_BYTES)
        except BaseException:
            permit.resize(0)
            raise
        return permit

    async def wait(self, permit: Permit, size: int, request_bytes: int) -> None:
        """Waits until the permit holds `size` bytes. Raises Overloaded if the call is shed, which happens at once if
        too many bytes of requests wait. `request_bytes` is how much of the memory for requests this call holds
        meanwhile."""
        is_full = self._waiting_bytes + request_bytes > self._waiting_bytes_max
        if request_bytes and is_full and self.calls.has_line(permit.key):
            raise Overloaded
        self._waiting_bytes += request_bytes
        try:
            await permit.wait(size)
        finally:
            self._waiting_bytes -= request_bytes


def name_target(given: Shape) -> str:
    """Returns the name of the queue or topic that an input is for, unverified; "" if there is none."""
    target = getattr(given, "queue_url", "") or getattr(given, "topic_arn", "") or getattr(given, "target_arn", "")
    return (target or "")[-_NAME_LENGTH_MAX:].rpartition("/")[2]
