"""Sends a client's requests, and retries a failed attempt where that is safe.

| the attempt | is repeated |
|---|---|
| never reached the server, or was throttled | always |
| was refused by a standby | always; for the length of a takeover, without using up attempts |
| is in doubt: no response, or status 5xx | only if doing it twice is as good as doing it once |
| was refused | never |

So the client never makes two messages of one send: unlike AWS's SDKs, it leaves that choice to its caller. Its
attempts are numbered like theirs, but it cannot know whether the server will recognize a retry.
"""

import random
import time
import weakref
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping
from functools import partial
from typing import Any

from cqs.client import optional, sns
from cqs.client.attempts import History, find_attempts, resume
from cqs.client.errors import CallFailed
from cqs.client.failover import Failover
from cqs.client.options import Settings
from cqs.client.routing import Routes
from cqs.client.wire import (
    TIMEOUT_S,
    Response,
    build_failure,
    build_ready_request,
    build_request,
    check_ready,
    decode_result,
)
from cqs.model.action_table import ACTIONS
from cqs.model.queue import is_fifo_url
from cqs.shapes.cluster import DescribeClusterResult
from cqs.util.retry import Backoff

_BACKOFF_S_FIRST, _BACKOFF_S_MAX = 0.2, 5.0
_STANDBY_PAUSE_S_MAX = 0.5
_ROUTED = frozenset(name for name, one in ACTIONS.items() if one.route != "none")
_ASK_VERSION = "X-CQS-View: ?\r\n"
_DESCRIBE_S, _READY_S = 2.0, 1.0


def is_repeatable(action: str, members: Mapping[str, object]) -> bool:
    """Returns whether a call in doubt may be made again. An unknown action is never repeated."""
    repeat = ACTIONS[action].repeat if action in ACTIONS else "never"
    return repeat == "always" or (repeat == "fifo" and is_fifo_url(str(members.get("QueueUrl"))))


class Caller(ABC):
    """Sends each request to the right endpoint or node, and retries it where that is safe. Subclasses supply the
    I/O."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        weak = weakref.proxy(self)  # In a cycle, a client that is dropped would keep its connections for a while.
        self._failover = Failover(settings.endpoints, lambda route: weak._ask_ready(route))
        self._routes = {one: Routes(one) for one in settings.endpoints}

    @abstractmethod
    async def _exchange(self, route: Settings, request: bytes, timeout_s: float) -> Response:
        """Sends a request once, and waits for its response while `_failover` watches. Raises CallFailed without a
        response."""

    @abstractmethod
    async def _sleep(self, seconds: float) -> None: ...

    @abstractmethod
    async def _limit_time[T](self, deadline_s: float, call: Callable[[], Awaitable[T]]) -> T:
        """Runs the call until a deadline. Raises TimeoutError or CallFailed when `time.monotonic` reaches the
        deadline."""

    @abstractmethod
    def _start_refresh(self) -> None:
        """Runs `_refresh` in the background, unless it is running."""

    @abstractmethod
    def _spawn(self, call: Callable[[], Coroutine[Any, Any, object]]) -> None:
        """Runs a renewal of the credentials in the background."""

    @abstractmethod
    def _disconnect(self, kept: Collection[str] = ()) -> None:
        """Closes the connections to all endpoints but `kept`. A connection that is in use is closed when its call
        ends."""

    async def call_sns(self, action: str, /, **members: object) -> dict[str, Any]:
        """Calls an action of SNS at the endpoint, with members by their wire names. A call in doubt is not repeated.
        Raises CallFailed."""
        return await self._request_sns(action, members)

    async def _request_sns(self, action: str, members: Mapping[str, object]) -> dict[str, Any]:
        body = sns.encode_members(action, members)
        attempts = find_attempts(action, body)

        async def attempt(settings: Settings) -> dict[str, Any]:
            response = await self._exchange(
                settings,
                sns.build_request(settings, body, attempts.build_headers() + optional.get_headers()),
                TIMEOUT_S,
            )
            return sns.decode_result(settings, response, action)

        return await self._repeat(attempt, may_repeat=False)

    async def _request[T](
        self, action: str, queue_url: str, body: bytes, result: type[T], *, may_repeat: bool, wait_s: float = 0
    ) -> T:
        """Calls an action of SQS with retries, and decodes its result. `queue_url` is empty if it names no queue.
        Raises the last attempt's CallFailed."""
        timeout_s, attempts = TIMEOUT_S + wait_s, find_attempts(action, body)

        async def attempt(settings: Settings) -> T:
            headers = attempts.build_headers() + optional.get_headers()
            if settings.is_zero_hop and action in _ROUTED:
                return await self._attempt_at_node(
                    settings, action, queue_url, body, result, timeout_s, headers=headers
                )
            response = await self._exchange(settings, build_request(settings, action, body, headers), timeout_s)
            return decode_result(settings, response, result)

        return await self._repeat(attempt, may_repeat=may_repeat)

    async def _repeat[T](self, attempt: Callable[[Settings], Awaitable[T]], *, may_repeat: bool) -> T:
        """Makes attempts, with backoff, until one succeeds or no more are allowed. Raises the last attempt's
        CallFailed, which is in doubt if any attempt was."""
        attempts_left, is_in_doubt, wait_until_s = self._settings.attempts, False, 0.0
        backoff = Backoff(_BACKOFF_S_FIRST, _BACKOFF_S_MAX)
        if self._settings.role is not None:
            from cqs.client.sts import attempt_as

            attempt = partial(attempt_as, self, self._settings.role, attempt)
        while True:
            try:
                return await self._failover.attempt(attempt)
            except CallFailed as error:
                error.is_in_doubt = is_in_doubt = is_in_doubt or error.is_in_doubt
                if error.is_standby:
                    wait_until_s = wait_until_s or time.monotonic() + self._settings.takeover_s
                    if time.monotonic() < wait_until_s:
                        await self._sleep(random.uniform(0, _STANDBY_PAUSE_S_MAX))
                        continue
                attempts_left -= 1
                if not attempts_left or not error.is_transient or (is_in_doubt and not may_repeat):
                    raise
            await self._sleep(random.uniform(0, backoff.take_s()))

    async def _attempt_at_node[T](
        self,
        given: Settings,
        action: str,
        queue_url: str,
        body: bytes,
        result: type[T],
        timeout_s: float,
        *,
        headers: str,
    ) -> T:
        """Makes one attempt at the queue's node. It passes over only the nodes that take no connection, and so writes
        the request at most once."""
        routes, passed = self._routes[given], []
        headers += _ASK_VERSION
        if routes.is_refresh_due:
            self._start_refresh()
        while True:
            route = routes.pick(queue_url, is_send=ACTIONS[action].route == "send")
            if route in passed:
                route = given
            try:
                response = await self._exchange(route, build_request(route, action, body, headers), timeout_s)
                break
            except BaseException as error:  # Also a cancellation: the caller may have given up on a node that hangs.
                routes.note_failure(route)
                if route is given or not isinstance(error, CallFailed) or error.is_in_doubt:
                    raise
                passed.append(route)
        routes.note_version(response.view_version)
        if response.status >= 500:
            routes.note_failure(route)
        return decode_result(route, response, result)

    async def _refresh(self) -> None:
        await self._routes[self._failover.current].refresh(self._describe)
        self._disconnect([url for routes in self._routes.values() for url in routes.list_endpoints()])

    async def _ask_ready(self, route: Settings) -> None:
        check_ready(route, await self._exchange(route, build_ready_request(route), _READY_S))

    async def _describe(self, route: Settings) -> DescribeClusterResult:
        """Calls DescribeCluster. Leaves no connection open, since it may outlast `close`."""
        request = build_request(route, "DescribeCluster", b"{}", "Connection: close\r\n" + optional.HEADER)
        return decode_result(route, await self._exchange(route, request, _DESCRIBE_S), DescribeClusterResult)


async def call_until[T](caller: Caller, deadline_s: float, call: Callable[[], Awaitable[T]], may_repeat: bool) -> T:
    """Runs `call`, which uses `caller`, until `time.monotonic` reaches the deadline. With `may_repeat`, it is run again
    after each transient failure. Raises CallFailed, which is in doubt if any run was."""
    failure, is_in_doubt, history = None, False, History() if may_repeat else None
    while time.monotonic() < deadline_s:
        try:
            with resume(history):
                return await caller._limit_time(deadline_s, call)
        except TimeoutError:
            is_in_doubt = True
            break
        except CallFailed as error:
            error.is_in_doubt = is_in_doubt = is_in_doubt or error.is_in_doubt
            if not (may_repeat and error.is_transient):
                raise
            failure = error
        await caller._sleep(random.uniform(0, _BACKOFF_S_FIRST))
    failure = failure or build_failure(caller._settings, TimeoutError(), was_sent=False)
    failure.is_in_doubt = is_in_doubt
    raise failure
