"""The blocking client. It runs the coroutines of `Actions` in the calling thread, over I/O that blocks instead of
suspending them, so it needs no event loop. Only a refresh of the cluster's nodes and a renewal of credentials have a
thread, while they last."""

import functools
import math
import os
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Concatenate, Self, Unpack, cast

from cqs.client.actions import Actions
from cqs.client.batching import Backlog, BatchAction, Entry
from cqs.client.options import Options, Settings
from cqs.client.wire import (
    IDLE_S_MAX,
    TIMEOUT_S,
    Response,
    build_failure,
    is_closed,
)

_READ_BYTES = 65_536
_DEADLINE_S = ContextVar("deadline_s", default=math.inf)


def finish[T](call: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that awaits only a blocking client's actions."""
    try:
        call.send(None)
    except StopIteration as stop:
        return cast("T", stop.value)
    raise AssertionError("a blocking call was suspended")


def get_actions(client: Client) -> Actions:
    """Returns the client's methods as coroutines for `finish`, for code that serves both clients. Not valid after a
    fork."""
    return client._get_actions()


def _shorten(wait_s: float) -> float:
    """Returns the wait, cut to the caller's deadline. Raises TimeoutError if that has passed."""
    if (left_s := _DEADLINE_S.get() - time.monotonic()) <= 0:
        raise TimeoutError
    return min(wait_s, left_s)


def _block[**P, T](
    method: Callable[Concatenate[Actions, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Client, P], T]:
    @functools.wraps(method)
    def run(self: Client, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return finish(method(self._get_actions(), *args, **kwargs))

    return run


class Client:
    """Calls one server, pair or cluster, from any number of threads. Concurrent calls are combined into batch requests.
    Each call under way has its own connection. A forked process opens its own.

    `endpoint` is a URL, or several in a list or separated by commas. The default is AWS_ENDPOINT_URL_SQS, then
    AWS_ENDPOINT_URL, then CQS_ENDPOINT, then `http://127.0.0.1:9324`. A call to a server that hangs is given up as in
    doubt about two seconds after another has taken over. If the request exceeds the connection's buffers, that can take
    30 seconds.

    A call never waits for its batch to fill, and has its own result or error. Messages reach a FIFO queue in the order
    of the calls. The values of queue attributes and tags are strings, even for numbers.
    """

    def __init__(self, endpoint: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        """Checks the options, without connecting. Raises ConfigError for an option that can't be used."""
        self._settings = Settings(endpoint, options)
        self._actions = self._build_actions()
        self.endpoint = self._settings.join_endpoints()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections. A connection that is in use is closed when its call ends. A later call connects
        again."""
        self._actions.close()

    def _build_actions(self) -> BlockingActions:
        return BlockingActions(self._settings)

    def _get_actions(self) -> BlockingActions:
        if self._actions.pid != os.getpid():
            self._actions.close()
            self._actions = self._build_actions()
        return self._actions

    call = _block(Actions.call)
    call_sns = _block(Actions.call_sns)
    send_message = _block(Actions.send_message)
    receive_message = _block(Actions.receive_message)
    pop_messages = _block(Actions.pop_messages)
    delete_message = _block(Actions.delete_message)
    change_message_visibility = _block(Actions.change_message_visibility)
    change_lease = _block(Actions.change_lease)
    cancel_message = _block(Actions.cancel_message)
    create_queue = _block(Actions.create_queue)
    get_queue_url = _block(Actions.get_queue_url)
    queue_url = _block(Actions.queue_url)
    find_queue = _block(Actions.find_queue)
    queue_arn = _block(Actions.queue_arn)
    list_queues = _block(Actions.list_queues)
    get_queue_attributes = _block(Actions.get_queue_attributes)
    set_queue_attributes = _block(Actions.set_queue_attributes)
    list_queue_tags = _block(Actions.list_queue_tags)
    tag_queue = _block(Actions.tag_queue)
    untag_queue = _block(Actions.untag_queue)
    purge_queue = _block(Actions.purge_queue)
    delete_queue = _block(Actions.delete_queue)
    send_message_batch = _block(Actions.send_message_batch)
    delete_message_batch = _block(Actions.delete_message_batch)
    change_message_visibility_batch = _block(Actions.change_message_visibility_batch)
    list_dead_letter_source_queues = _block(Actions.list_dead_letter_source_queues)
    add_permission = _block(Actions.add_permission)
    remove_permission = _block(Actions.remove_permission)
    start_message_move_task = _block(Actions.start_message_move_task)
    cancel_message_move_task = _block(Actions.cancel_message_move_task)
    list_message_move_tasks = _block(Actions.list_message_move_tasks)
    peek_messages = _block(Actions.peek_messages)
    get_message = _block(Actions.get_message)
    resend_message = _block(Actions.resend_message)
    redrive_messages = _block(Actions.redrive_messages)
    change_messages = _block(Actions.change_messages)
    import_messages = _block(Actions.import_messages)
    export_messages = _block(Actions.export_messages)
    continue_import = _block(Actions.continue_import)
    health_check = _block(Actions.health_check)
    get_node_statistics = _block(Actions.get_node_statistics)
    drain_node = _block(Actions.drain_node)
    describe_cluster = _block(Actions.describe_cluster)
    list_redis_servers = _block(Actions.list_redis_servers)
    add_redis_server = _block(Actions.add_redis_server)
    remove_redis_server = _block(Actions.remove_redis_server)
    list_users = _block(Actions.list_users)
    add_user = _block(Actions.add_user)
    set_password = _block(Actions.set_password)
    set_role = _block(Actions.set_role)
    add_restricted_user = _block(Actions.add_restricted_user)
    set_user_policy = _block(Actions.set_user_policy)
    check_access = _block(Actions.check_access)
    set_user_enabled = _block(Actions.set_user_enabled)
    drop_user = _block(Actions.drop_user)
    add_key = _block(Actions.add_key)
    set_key_enabled = _block(Actions.set_key_enabled)
    drop_key = _block(Actions.drop_key)
    add_trust = _block(Actions.add_trust)
    drop_trust = _block(Actions.drop_trust)
    reseal_keys = _block(Actions.reseal_keys)
    change_leases = _block(Actions.change_leases)
    cancel_messages = _block(Actions.cancel_messages)
    list_tenants = _block(Actions.list_tenants)
    list_consumers = _block(Actions.list_consumers)
    describe_shards = _block(Actions.describe_shards)
    list_zones = _block(Actions.list_zones)
    pause_queue = _block(Actions.pause_queue)
    resume_queue = _block(Actions.resume_queue)
    set_tenant = _block(Actions.set_tenant)
    purge_zone = _block(Actions.purge_zone)
    peek_kept_copies = _block(Actions.peek_kept_copies)
    redrive_subscription = _block(Actions.redrive_subscription)
    purge_kept_copies = _block(Actions.purge_kept_copies)
    list_webhooks = _block(Actions.list_webhooks)
    describe_history = _block(Actions.describe_history)
    peek_history = _block(Actions.peek_history)
    replay_history = _block(Actions.replay_history)


class BlockingActions(Actions):
    """Supplies `Actions` with blocking sockets. Belongs to the process that made it."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.pid = os.getpid()
        self._idle: dict[str, list[tuple[socket.socket, float]]] = {}
        self._refreshing = threading.Lock()
        self._backlogs: dict[tuple[BatchAction[Any], str], Backlog] = {}
        self._call_ended = threading.Condition()

    def _connect(self, route: Settings) -> socket.socket:
        """Returns an idle connection, else a new one. Raises CallFailed."""
        while idle := _pop(self._idle.get(route.endpoint, [])):
            connection, used_s = idle
            if time.monotonic() - used_s < IDLE_S_MAX and not is_closed(connection.fileno()):
                return connection
            connection.close()
        try:
            connection = socket.create_connection((route.host, route.port), _shorten(route.connect_s))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return route.tls.wrap_socket(connection, server_hostname=route.host) if route.tls else connection
        except OSError as error:
            raise build_failure(route, error, was_sent=False) from error

    def close(self) -> None:
        self._disconnect()

    def _disconnect(self, kept: Collection[str] = ()) -> None:
        for endpoint in self._idle.copy().keys() - kept:
            connections = self._idle.pop(endpoint, [])
            while idle := _pop(connections):
                idle[0].close()

    def _start_refresh(self) -> None:
        def run() -> None:
            try:
                finish(self._refresh())
            finally:
                self._refreshing.release()

        if self._refreshing.acquire(blocking=False):
            try:
                threading.Thread(target=run, name="cqs-refresh", daemon=True).start()
            except RuntimeError:  # The process has too many threads, or is ending.
                self._refreshing.release()

    def _spawn(self, call: Callable[[], Coroutine[Any, Any, object]]) -> None:
        with suppress(RuntimeError):  # The process has too many threads, or is ending.
            threading.Thread(target=lambda: finish(call()), name="cqs-renewal", daemon=True).start()

    async def _sleep(self, seconds: float) -> None:
        time.sleep(_shorten(seconds))  # noqa: ASYNC251

    async def _limit_time[T](self, deadline_s: float, call: Callable[[], Awaitable[T]]) -> T:
        before = _DEADLINE_S.set(deadline_s)
        try:
            return await call()
        finally:
            _DEADLINE_S.reset(before)

    async def _exchange(self, route: Settings, request: bytes, timeout_s: float) -> Response:
        idle, connection, response = self._idle.setdefault(route.endpoint, []), self._connect(route), Response()

        async def read(wait_s: float) -> None:
            connection.settimeout(_shorten(wait_s))
            while not response.is_complete:
                response.feed(connection.recv(_READ_BYTES))

        try:
            connection.settimeout(_shorten(timeout_s))
            connection.sendall(request)
            await self._failover.watch(route, timeout_s, read)
        except OSError as error:
            raise build_failure(route, error, was_sent=True) from error
        finally:
            if response.is_complete and response.keeps_alive and idle is self._idle.get(route.endpoint):
                idle.append((connection, time.monotonic()))
            else:
                connection.close()
        return response

    async def _gather[T](self, action: BatchAction[T], queue_url: str, members: bytes, *, may_repeat: bool) -> T:
        """Adds an entry to the queue's next batch, and blocks until it has its result. The waiting threads take turns
        to make the calls. If one is interrupted in a call (KeyboardInterrupt), the entries of that call are in
        doubt."""
        key, outcome = (action, queue_url), _Outcome()
        with self._call_ended:
            backlog = self._backlogs.get(key)
            if backlog is None:
                backlog = self._backlogs[key] = Backlog(action, queue_url)
            backlog.waiting.append(Entry(members, may_repeat, outcome))
        try:
            while batch := self._wait_for_turn(backlog, outcome):
                try:
                    await self._deliver(backlog, batch)
                finally:
                    with self._call_ended:
                        backlog.calls -= 1
                        if not backlog.calls and not backlog.waiting:
                            del self._backlogs[key]
                        self._call_ended.notify_all()
        finally:
            outcome.is_done = True
        if outcome.error is not None:
            raise outcome.error
        return cast("T", outcome.result)

    def _wait_for_turn(self, backlog: Backlog, outcome: _Outcome) -> list[Entry]:
        """Returns the batch that this thread is to deliver; empty once it has its outcome."""
        with self._call_ended:
            while not outcome.is_done:
                if backlog.needs_call and (batch := backlog.take()):
                    backlog.calls += 1
                    return batch
                self._call_ended.wait(_shorten(TIMEOUT_S))
        return []


class _Outcome:
    """Holds an entry's result for a blocking caller. Implements `PendingResult`."""

    is_done = False
    result: object = None
    error: BaseException | None = None

    def done(self) -> bool:
        return self.is_done

    def set_result(self, result: object) -> None:
        self.result, self.is_done = result, True

    def set_exception(self, error: BaseException) -> None:
        self.error, self.is_done = error, True


def _pop[T](items: list[T]) -> T | None:
    """Removes and returns the last item, or returns None. It is atomic, unlike a test and a pop."""
    try:
        return items.pop()
    except IndexError:
        return None
