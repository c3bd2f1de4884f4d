"""Finds the messages that a move task with a scope moves.

They are not taken as a receive takes them, which would reach neither behind the other messages of a FIFO group nor
beyond the cache's window. So no lease hides them, and a consumer of the source may get one that is moved, too.
"""

from collections.abc import AsyncGenerator

from cqs.model import ids
from cqs.model.queue import Queue
from cqs.service import matches
from cqs.service.engine import Engine
from cqs.service.moves.targets import Targets
from cqs.service.peek import Peeked
from cqs.store.interface import MoveScope


class Selected:
    """Hands out a task's matches in their order. The position is not stored: a new object begins again, and finds the
    matches that are still there. After an error, it must not be used again."""

    def __init__(self) -> None:
        self._pages: AsyncGenerator[matches.Page] | None = None
        self._waiting: list[Peeked] = []
        self.held = 0
        """How many matches were held back so far (`cqs.service.matches`)."""
        self.targets = Targets()
        self.rest: MoveScope | None = None
        """The scope with which a task that has none goes on behind a message that must stay."""

    @property
    def failure(self) -> str:
        """Says why some matches have stayed, or is "" if none has."""
        return self.targets.failure or (matches.HELD if self.held else "")

    async def take(self, engine: Engine, source: Queue, scope: MoveScope, count_max: int) -> list[Peeked] | None:
        """Returns the next matches of one page, which may have none, or None at the end. Raises as `matches.scan`."""
        self._pages = self._pages or matches.scan(
            engine, source, scope.filter.matches, scope.filter, ids.parse(scope.end_id)
        )
        if not self._waiting:
            if (page := await anext(self._pages, None)) is None:
                return None
            self._waiting, self.held = page.found, self.held + page.held
        taken, self._waiting = self._waiting[:count_max], self._waiting[count_max:]
        return taken
