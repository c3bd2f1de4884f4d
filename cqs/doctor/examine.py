"""Runs all checks of a configuration, in the order in which a starting server would meet the problems."""

from __future__ import annotations

from contextlib import suppress

from cqs.cache.redis import check_client
from cqs.clock import Clock
from cqs.config import Config, Loaded
from cqs.doctor.finding import Finding, error, warning
from cqs.doctor.host_checks import check_host
from cqs.doctor.queue_checks import check_queues
from cqs.doctor.start_checks import check_start
from cqs.doctor.stored import read_stored
from cqs.doctor.topic_checks import check_subscriptions, check_webhooks
from cqs.errors import ConfigError
from cqs.identity import Mode
from cqs.runtime.backends import cassandra_options
from cqs.runtime.wiring import build_webhook_hosts


async def examine(loaded: Loaded[Config], clock: Clock) -> list[Finding]:
    """All findings, including positive ones. Changes nothing. Raises CannotStart if a driver is not installed."""
    config = loaded.config
    findings = [warning("settings", text, "check that this is what you want") for text in loaded.warnings]
    findings += check_host(config)
    stored = await read_stored(config, clock)
    findings += await check_start(loaded, stored, clock)
    if stored is not None:
        findings += check_queues(stored.queues)
        findings += check_subscriptions(stored, Mode(config.security.auth), clock.now_ms())
        with suppress(ConfigError):  # `check_start` has reported it.
            findings += check_webhooks(stored, Mode(config.security.auth), build_webhook_hosts(config), clock.now_ms())
    if config.backends.redis:
        check_client()
    if "spawn" in config.backends.redis:
        from cqs.doctor.redis_checks import check_private_redis

        findings.append(await check_private_redis(clock))
    if any(place != "spawn" for place in config.backends.redis):
        from cqs.doctor.redis_checks import check_redis

        try:
            findings += await check_redis(config.backends, stored.servers if stored else None, clock)
        except ConfigError as wrong:
            findings.append(error("redis", str(wrong), "correct it"))
    if config.backends.cassandra and not config.storage.is_in_memory:
        try:
            options = cassandra_options(config.backends)
        except ConfigError:  # `check_start` has reported it.
            return findings
        from cqs.doctor.cassandra_checks import check_cassandra

        findings += await check_cassandra(options, clock)
    return findings
