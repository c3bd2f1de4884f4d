"""Lets a node ask all others a question, by announcements. It takes about two heartbeats, and every node reads every
answer, so it suits only what a person asks now and then.

    node A ── question ──► store ──► each other node ── answer ──► store ──► node A

A node of an older release ignores the question, and so counts as silent.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count

import msgspec

from cqs.cluster.cluster import Cluster
from cqs.errors import CqsError
from cqs.store.coordination import Announcement
from cqs.util.failures import Work
from cqs.util.tasks import Background

ANSWER_S_MAX, POLL_S = 5.0, 0.1
REUSED_S, QUESTIONS_MAX = 8.0, 50
"""For how long after a question the same one gets the same answers, and how many different ones a node asks in that
time. So no caller can flood the store."""
REPLIES_MAX = 100
"""How many questions a node answers at once. It ignores further ones."""
_WORK = Work("inquiries", "Other nodes miss this node's consumers.")
type Answers = tuple[list[str], int]


class _Letter(msgspec.Struct, frozen=True):
    number: str
    node: str
    text: str


class Inquiries:
    """Asks and answers the questions of one kind. Belongs to one event loop."""

    def __init__(self, cluster: Cluster, background: Background, kind: str) -> None:
        self._cluster, self._background = cluster, background
        self._question, self._answer = f"{kind}?", f"{kind}!"
        self._open: dict[str, dict[str, str]] = {}
        """The answers to this node's questions so far, by number and node."""
        self._numbers = count()
        self._recent: dict[str, tuple[float, asyncio.Task[Answers | CqsError]]] = {}

    def listen(self, answer: Callable[[str], Awaitable[str]]) -> None:
        """Has this node answer the questions of others."""

        async def reply(subject: str) -> None:
            with suppress(msgspec.DecodeError, CqsError):
                asked = msgspec.json.decode(subject, type=_Letter)
                if asked.node != self._name:
                    await self._send(self._answer, asked.number, await answer(asked.text))

        def take_question(subject: str) -> None:
            if len(replying) < REPLIES_MAX:
                replying.add(task := self._background.start(_WORK, self._question, reply(subject)))
                task.add_done_callback(replying.discard)

        replying = set[asyncio.Task[None]]()
        self._cluster.announcements.listeners[self._question] = take_question

    async def ask(self, text: str) -> Answers:
        """Returns the answers of the other nodes, and how many have given none in time. Raises StoreUnavailable."""
        if self._cluster.is_standalone:
            return [], 0
        now_s = self._cluster.clock.monotonic_s()
        self._recent = {asked: one for asked, one in self._recent.items() if now_s - one[0] < REUSED_S}
        if text not in self._recent:
            if len(self._recent) >= QUESTIONS_MAX:
                return [], len(self._cluster.membership.others)
            self._recent[text] = now_s, asyncio.create_task(self._try(text))
        answers = await asyncio.shield(self._recent[text][1])
        if isinstance(answers, CqsError):
            raise answers
        return answers

    async def _try(self, text: str) -> Answers | CqsError:
        try:
            return await self._collect(text)
        except CqsError as error:
            return error

    async def _collect(self, text: str) -> Answers:
        cluster = self._cluster
        number = f"{cluster.datacenter} {cluster.membership.me.incarnation} {next(self._numbers)}"
        places = {cluster.datacenter: cluster.membership.others, **await cluster.read_remote_nodes()}
        asked = {f"{place} {node.name}" for place, nodes in places.items() for node in nodes if node.is_open}
        if not asked:
            return [], 0
        cluster.announcements.listeners[self._answer] = self._take_answer
        answers = self._open[number] = {}
        try:
            until_s = cluster.clock.monotonic_s() + ANSWER_S_MAX
            await self._send(self._question, number, text)
            while asked - answers.keys() and cluster.clock.monotonic_s() < until_s:
                await cluster.clock.sleep(POLL_S)
        finally:
            del self._open[number]
        return list(answers.values()), len(asked - answers.keys())

    @property
    def _name(self) -> str:
        return f"{self._cluster.datacenter} {self._cluster.name}"

    async def _send(self, kind: str, number: str, text: str) -> None:
        subject = msgspec.json.encode(_Letter(number, self._name, text)).decode()
        await self._cluster.announcements.publish(Announcement(kind, subject))

    def _take_answer(self, subject: str) -> None:
        with suppress(msgspec.DecodeError):
            letter = msgspec.json.decode(subject, type=_Letter)
            self._open.get(letter.number, {})[letter.node] = letter.text
