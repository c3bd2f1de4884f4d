"""Runs all checks of a configuration, in the order in which a starting server would meet the problems."""

import asyncio
from contextlib import suppress

from cqs.cache.redis import check_client
from cqs.cli.doctor.catalog_checks import (
    check_encryption,
    check_pauses,
    check_policies,
    check_queues,
    check_replays,
    check_subscriptions,
    check_webhooks,
)
from cqs.cli.doctor.host_checks import check_host
from cqs.cli.doctor.issuer_checks import Presented, check_issuers, check_provider
from cqs.cli.doctor.key_checks import check_keys
from cqs.cli.doctor.public_url_checks import check_public_url
from cqs.cli.doctor.running_server import check_same_store
from cqs.cli.doctor.start_checks import check_port, check_start
from cqs.config import Config, Loaded
from cqs.errors import ConfigError, StoreUnavailable
from cqs.model.identity import Mode
from cqs.server.runtime.backends import build_backend
from cqs.server.runtime.key_watch import keep_encrypting
from cqs.server.runtime.wiring import build_webhook_hosts
from cqs.store.served import StoreLost
from cqs.util.clock import Clock
from cqs.util.finding import Finding, Level, error, warning


async def examine(loaded: Loaded[Config], clock: Clock, token: Presented | None = None) -> list[Finding]:
    """Runs every check, and returns all findings, including positive ones. Changes no data. Raises CannotStart if a
    driver is not installed."""
    config = loaded.config
    findings = [warning("settings", text, "check that this is what you want") for text in loaded.warnings]
    backend = stored = None
    unread = ""
    with suppress(ConfigError):  # `check_start` reports it.
        backend = build_backend(config, clock)
    findings += check_host(config, backend)
    if backend is not None:
        try:
            stored = await backend.read_catalog()
        except StoreLost as lost:
            findings.append(error("store", lost.problem, lost.remedy))
        except StoreUnavailable as failure:
            unread = str(failure)
    of_port, is_running = check_port(config)
    findings += of_port + await check_start(loaded, stored, clock)
    may_differ = is_running or loaded.origins["data_dir"] == "default"
    if backend is not None and may_differ and (other := await asyncio.to_thread(check_same_store, loaded, backend)):
        findings.append(other)
    if url := config.listening.public_url:
        findings.append(await asyncio.to_thread(check_public_url, url, is_running=is_running))
    if stored is not None:
        findings += check_queues(stored.queues)
        findings += check_pauses(stored.queues, clock.now_ms())
        findings += check_keys(loaded, stored.identities)
        findings += check_encryption(keep_encrypting(loaded, stored.identities), stored.queues)
        findings += check_policies(stored, Mode(config.security.auth), config.behaviour.account)
        findings += check_replays(stored)
        findings += check_subscriptions(stored, Mode(config.security.auth), clock.now_ms())
        with suppress(ConfigError):  # `check_start` has reported it.
            findings += check_webhooks(stored, Mode(config.security.auth), build_webhook_hosts(config), clock.now_ms())
    findings += await check_issuers(config, stored.identities if stored else None, token, clock)
    findings += await check_provider(config, clock)
    if config.backends.redis:
        check_client()
    if "spawn" in config.backends.redis:
        from cqs.cli.doctor.redis_checks import check_private_redis

        findings.append(await check_private_redis(clock))
    if any(place != "spawn" for place in config.backends.redis):
        from cqs.cli.doctor.redis_checks import check_redis

        try:
            findings += await check_redis(config.backends, stored.servers if stored else None, clock)
        except ConfigError as wrong:
            findings.append(error("redis", str(wrong), "correct it"))
    if backend is not None:
        servers = await backend.check_servers()
        findings += servers
        if unread and config.backends.cassandra and all(one.level is not Level.ERROR for one in servers):
            problem = f"queues, topics and users could not be checked: {unread}"
            findings.append(warning("store", problem, "fix that problem, and run cqs doctor again"))
    return findings
