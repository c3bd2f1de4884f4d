"""`/metrics` for Prometheus and `/jmx` for JMX-style monitoring, mounted beside the API.

Queues are counted in the event loop, in small steps; the text is rendered in a thread. Scrapes run one at a time: a
second one waits for the first and then gets its own result. On a node with several workers, the worker that is asked
collects from the others: /metrics labels each worker's samples, while a bean of /jmx covers the whole node, with its
counts summed.

Both pages name the accounts and queues of everybody, so only operators may read them (`cqs.util.operators`). An open
server without a token also shows them to whoever may call its API, but without the details of problems.
"""

import asyncio
from collections.abc import Iterator, Sequence
from functools import partial

import msgspec
from aiohttp import hdrs, web
from aiohttp.typedefs import Handler, Middleware

from cqs.api.auth.cors import Origins
from cqs.api.errors import OriginRefused
from cqs.api.http.responses import SERVER
from cqs.model.queue import QueueName
from cqs.node import statistics
from cqs.service.engine import Engine
from cqs.telemetry.metrics.collector import exposition, scraped
from cqs.telemetry.metrics.declarations import STORE_SATURATION, WORKERS
from cqs.telemetry.metrics.depths import Depth
from cqs.telemetry.metrics.jmx import (
    Bean,
    BeanCollector,
    Facts,
    NoSuchAttribute,
    as_json,
    node_bean,
    parse_query,
    queue_bean,
)
from cqs.telemetry.metrics.timeseries import QUEUE_PEAKS, QUEUE_SUMS, Ring
from cqs.telemetry.metrics.workers import Share, build_share, gathered, queue_key, together
from cqs.util.operators import Operators

_NO_TRAFFIC = Ring(QUEUE_SUMS, QUEUE_PEAKS).recent(0)
_METRICS, _PUBLIC_METRICS, _SHARE = "metrics", "public-metrics", "share"
"""The queries that workers ask each other."""
_JSON = "application/json; charset=utf-8"
_decode = msgspec.msgpack.decode


def build_metrics_apps(
    engine: Engine, origins: Origins, operators: Operators | None = None
) -> dict[str, web.Application]:
    """Returns the applications by path prefix, for `HttpServer`. The default `operators` are an open server's. Web
    pages that may not call the API may not read these either."""
    operators = operators or Operators()
    pages = _Pages(engine, operators)
    checks = [] if operators.token else [_check_origins(origins)]
    checks += [] if operators.is_open else [_check_operator(operators)]
    mounts: dict[str, web.Application] = {}
    for path, handler in (("/metrics", pages.metrics), ("/jmx", pages.jmx)):
        mounts[path] = web.Application(middlewares=checks)
        mounts[path].router.add_get(path, handler)
    return mounts


class _Pages:
    def __init__(self, engine: Engine, operators: Operators) -> None:
        self._operators = operators
        self._engine = engine
        self._lock = asyncio.Lock()
        engine.workers.answer(_METRICS, partial(self._own, is_public=False))
        engine.workers.answer(_PUBLIC_METRICS, partial(self._own, is_public=True))
        engine.workers.answer(_SHARE, self._own_share)
        engine.metrics.watch(WORKERS, engine.workers.count)

    async def metrics(self, request: web.Request) -> web.Response:
        accept = request.headers.get(hdrs.ACCEPT, "")
        is_public = self._operators.is_open and not await self._operators.recognize(request)
        body, content_type = await self._scrape(accept, is_public)
        workers = self._engine.workers
        if workers.name:
            texts = {workers.name: body, **await workers.ask(_PUBLIC_METRICS if is_public else _METRICS, accept)}
            body = await asyncio.to_thread(gathered, dict(sorted(texts.items())))
        return _respond(body, content_type)

    async def _own(self, accept: str, is_public: bool) -> bytes:
        """Returns this worker's page, for another worker."""
        return (await self._scrape(accept, is_public))[0]

    async def _scrape(self, accept: str, is_public: bool) -> tuple[bytes, str]:
        async with self._lock:
            snapshot = await statistics.snapshot(self._engine, is_public=is_public)
            return await asyncio.to_thread(scraped, self._engine.metrics, snapshot, accept)

    async def jmx(self, request: web.Request) -> web.Response:
        """Returns what `qry` or `get` selects of the beans; `format=prometheus`: in the format of jmx_exporter."""
        try:
            query = parse_query(request.query.get("qry"), request.query.get("get"))
        except ValueError as error:
            return _respond_with_error(400, error)
        workers = self._engine.workers
        shares = [_decode(text, type=Share) for text in (await workers.ask(_SHARE)).values()] if workers.name else []
        async with self._lock:
            depths = await statistics.admitted_depths(self._engine)
            whole = together([await self._share(), *shares])
            try:
                beans = await asyncio.to_thread(query.select, self._beans(depths, whole))
            except NoSuchAttribute as error:
                return _respond_with_error(404, error)
            body, content_type = await asyncio.to_thread(_format_beans, request, beans)
        return _respond(body, content_type)

    async def _own_share(self, _: str) -> bytes:
        """Returns what this worker contributes to the beans, for another worker."""
        return msgspec.msgpack.encode(await self._share())

    async def _share(self) -> Share:
        engine = self._engine
        queues = [engine.registry.get(QueueName(stats.account, stats.name)) for stats in engine.metrics.queues]
        waiting = {queue_key(one.account, one.name): engine.waiters.count(one.uid) for one in queues if one is not None}
        now_s = engine.clock.now_ms() // 1_000
        saturation = engine.metrics.watched().get(STORE_SATURATION, 0.0)
        return await asyncio.to_thread(build_share, engine.metrics, waiting, len(engine.waiters), now_s, saturation)

    def _beans(self, depths: Sequence[Depth], whole: Share) -> Iterator[Bean]:
        """Returns the node's bean, and those of the queues that have metrics of their own."""
        metrics = self._engine.metrics
        now_ms = self._engine.clock.now_ms()
        counts = metrics.depths.totals()
        facts = Facts(
            recent=whole.node,
            counts=counts,
            waiting=whole.waiting_in_all,
            now_ms=now_ms,
            store_saturation=whole.store_saturation,
        )
        yield node_bean(whole, facts)
        for depth in depths[:-1]:
            key = queue_key(depth.name.account, depth.name.name)
            facts = Facts(
                recent=whole.queues.get(key, _NO_TRAFFIC),
                counts=depth.counts,
                waiting=whole.waiting.get(key, 0),
                holds=metrics.depths.holds.get(depth.uid, {}),
                now_ms=now_ms,
            )
            yield queue_bean(depth.name, facts, whole.buckets.get(key, []))


def _format_beans(request: web.Request, beans: Sequence[Bean]) -> tuple[bytes, str]:
    if request.query.get("format") != "prometheus":
        return as_json(beans), _JSON
    collector = BeanCollector(beans, is_lowercase=request.query.get("lowercase") == "true")
    return exposition(collector, request.headers.get(hdrs.ACCEPT, ""))


def _check_origins(origins: Origins) -> Middleware:
    @web.middleware
    async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
        head = {name.lower(): value for name, value in request.raw_headers}
        try:
            origins.check(head, request.method.encode())
        except OriginRefused as rejected:
            raise web.HTTPForbidden(text=str(rejected), headers={hdrs.SERVER: SERVER}) from rejected
        return await handler(request)

    return check


def _check_operator(operators: Operators) -> Middleware:
    @web.middleware
    async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
        if await operators.recognize(request):
            return await handler(request)
        if operators.token:
            raise _refuse("Send the setting metrics_token")
        raise _refuse("This server checks keys. Give it the setting metrics_token, and send that")

    return check


def _refuse(advice: str) -> web.HTTPUnauthorized:
    return web.HTTPUnauthorized(
        text=f"{advice} in the header `Authorization: Bearer TOKEN`.\n",
        headers={hdrs.WWW_AUTHENTICATE: "Bearer", hdrs.SERVER: SERVER},
    )


def _respond(body: bytes, content_type: str, status: int = 200) -> web.Response:
    return web.Response(body=body, status=status, headers={hdrs.CONTENT_TYPE: content_type, hdrs.SERVER: SERVER})


def _respond_with_error(status: int, error: Exception) -> web.Response:
    return _respond(msgspec.json.encode({"result": "ERROR", "message": str(error)}), _JSON, status)
