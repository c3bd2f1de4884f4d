"""The context that every API action gets: the engine (the server's store, cache and other parts), the caller, and a few
facts about the request."""

import re
from collections.abc import Awaitable
from contextlib import suppress

import msgspec

from cqs.api import urls
from cqs.api.auth.access import Access
from cqs.api.auth.authenticator import Proxies, read_forwarded_for
from cqs.api.producers import name_producer
from cqs.api.queue_hints import explain_name, explain_url
from cqs.api.request import Client, Head, Request, is_from_command
from cqs.api.urls import BaseUrls
from cqs.errors import (
    AccessDenied,
    InvalidAddress,
    InvalidParameterValue,
    QueueDeletedRecently,
    QueueDoesNotExist,
    QueueNameExists,
)
from cqs.model.action_table import ACTIONS
from cqs.model.identity import Caller, Mode
from cqs.model.queue import Queue, QueueName, name_of_arn
from cqs.service import queues
from cqs.service.engine import Engine
from cqs.service.queue_rules import FIFO_SUFFIX
from cqs.telemetry.changes.log import Actor, Via
from cqs.telemetry.metrics.consumers import USER_MAX, Consumer, Tally, read_agent
from cqs.util.fair_semaphore import Permit

_ACCOUNT = re.compile(r"[0-9]{12}")

_SCOPE = re.compile(rb"Credential=[^/,\s]*/[0-9]{8}/([a-z0-9-]{1,32})/")


class Context(msgspec.Struct, gc=False):
    """Gives an action the engine and the caller of one request, and finds and authorizes its queues."""

    engine: Engine
    access: Access
    base_urls: BaseUrls
    action: str
    caller: Caller
    head: Head
    client: Client
    request: Request
    proxies: Proxies
    permit: Permit | None

    async def queue(self, url: str) -> Queue:
        """Returns the queue of a QueueUrl, after checking the caller's access to it. Raises as `resolve_name` and
        access control do, and StoreUnavailable when the queue is unknown here and the store does not answer."""
        try:
            return await self.queue_named(self.resolve_name(url))
        except QueueDoesNotExist as error:
            error.hinted(explain_url(url) or error.hint)
            raise

    def authorize(self, action: str, queue: Queue) -> None:
        """Checks that the caller may use the action on the queue. Raises what access control raises."""
        if queue.settings.policy:
            self.add_circumstances()
        self.access.authorize(self.caller, action, queue)

    def add_circumstances(self) -> None:
        """Gives `caller` the facts that a policy's conditions test. Idempotent."""
        self.caller = self.access.add_circumstances(self.caller, self.request, self.head)

    def resolve_name(self, url: str) -> QueueName:
        """Returns the account and name in a QueueUrl. Raises InvalidAddress, QueueDoesNotExist."""
        if url.startswith("arn:"):
            raise InvalidAddress(url).hinted(explain_url(url))
        if self.access.mode is not Mode.OPEN and urls.parse_peer_name(url) and not urls.parse_own_name(url):
            endpoint = urls.parse_endpoint(url) or self.base_urls.of(self.head)
            raise InvalidAddress(f"{endpoint}/").hinted("The account in a queue's URL has twelve digits.")
        return urls.resolve_name(url, self.caller.account, self.access.mode is Mode.OPEN)

    async def queue_named(self, name: QueueName) -> Queue:
        """Returns the queue of this name, with the checks and errors of `queue`. With `auto_create`, an action that
        uses a missing queue creates it, unless the request says `X-CQS-Auto-Create: false`, as those of the `cqs`
        commands do."""
        try:
            queue = await self._find_or_create(name)
            self.authorize(self.action, queue)
        except QueueDoesNotExist as error:
            self.add_circumstances()
            error.hinted(explain_name(self.engine.registry, self.access, self.caller, self.action, name))
            raise
        return queue

    async def _find_or_create(self, name: QueueName) -> Queue:
        try:
            return await self.engine.coherence.registry_sync.find(name)
        except QueueDoesNotExist:
            is_wanted = ACTIONS[self.action].creates_queue and not is_from_command(self.head)
            if not (is_wanted and self.engine.tuning.is_auto_create_on):
                raise
            return await self._create(name)

    async def _create(self, name: QueueName) -> Queue:
        """Creates a missing queue for `auto_create`. Raises QueueDoesNotExist if the caller may not create it, or
        nobody can. A FIFO queue deduplicates by content, so that it accepts sends with and without a deduplication
        id."""
        changes: dict[str, object] = {}
        if name.name.endswith(FIFO_SUFFIX):
            changes = {"is_fifo": True, "is_content_dedup": True}
        if _ACCOUNT.fullmatch(name.account):
            with suppress(AccessDenied, InvalidParameterValue, QueueDeletedRecently, QueueNameExists):
                self.authorize("CreateQueue", self.plan_queue(name))
                creating = queues.create(self.engine, name, changes, {}, self.read_region())
                return await self.record("CreateQueue", creating)
        return await self.engine.coherence.registry_sync.find(name)

    def plan_queue(self, name: QueueName) -> Queue:
        """Returns a stand-in for authorizing a queue that this call would create."""
        region = self.engine.tuning.region
        return Queue(account=name.account, name=name.name, region=region, uid=0, created_ms=0, modified_ms=0)

    def build_arn(self, service: str, name: str) -> str:
        """Returns the ARN of a queue or topic that this call would create."""
        return f"arn:aws:{service}:{self.engine.tuning.region}:{self.caller.account}:{name}"

    async def authorize_named(self, action: str, arn: str) -> None:
        """Checks that a user with a policy of its own may use the action on a second queue that the call names, such as
        a dead-letter queue. That queue need not exist. Raises AccessDenied."""
        name = name_of_arn(arn) if self.caller.policy else None
        if name is not None and name.account == self.caller.account:  # The action refuses any other.
            queue = await self.engine.coherence.registry_sync.read_current(name)
            self.authorize(action, queue or self.plan_queue(name))

    async def record[T](self, action: str, work: Awaitable[T]) -> T:
        """Awaits the work, and writes what it changes to the change log, as the caller's."""
        caller = self.caller
        actor = Actor(
            who=caller.user or "anonymous",
            role=caller.role.value if caller.user else "",
            account=caller.account,
            address=self.proxies.source_ip(self.request, self.head) or "",
            key_id=caller.key_id,
            subject=caller.subject,
            via=Via.API,
        )
        return await self.engine.change_log.record(actor, action, work)

    def may_see_server(self) -> bool:
        """Returns whether the answer may describe the server as a whole."""
        try:
            self.access.authorize_server(self.caller, self.action)
        except AccessDenied:
            return False
        return True

    def read_region(self) -> str:
        """Returns the region that the Authorization header is signed for, unverified; "" if it names none."""
        scope = _SCOPE.search(self.head.get(b"authorization", b""))
        return "" if scope is None else scope[1].decode()

    def name_producer(self, queue: Queue) -> str:
        """Returns the sending client's name, by which a sharded queue chooses the shard; "" for any other queue."""
        return "" if queue.layout is None else name_producer(self.caller, self.request, self.head, self.proxies)

    def find_tally(self, queue: Queue) -> Tally:
        """Returns what counts this client's messages of the queue."""
        consumers, caller, request = self.engine.metrics.consumers, self.caller, self.request
        route = (read_forwarded_for(request, self.head) or b"") if self.proxies.is_any else b""
        agent = self.head.get(b"user-agent", b"")
        source = queue.uid, caller.sender_id, request.peer, route, agent
        if (tally := consumers.by_source.get(source)) is None:
            user = f"{caller.user} ({caller.subject})" if caller.subject else caller.user
            if caller.account != queue.account:
                user = f"{caller.account} {user}".rstrip()
            address = self.proxies.source_ip(request, self.head) or request.peer
            consumer = Consumer(user[:USER_MAX], address, *read_agent(agent))
            tally = consumers.admit(queue.uid, consumer, self.engine.clock.monotonic_s())
            consumers.remember(source, len(route) + len(agent) + len(user), tally)
        return tally

    def queue_url(self, queue: Queue) -> str:
        """Returns the queue's URL for this client."""
        return urls.build_queue_url(self.base_urls.of(self.head), queue)
