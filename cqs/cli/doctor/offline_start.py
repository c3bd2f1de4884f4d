"""Tries the steps of a start that need no port and no other server, for `cqs config`."""

import random
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from cqs.auth.oidc.issuers import Issuers
from cqs.cli.doctor.start_checks import try_declared, try_tracing
from cqs.config import Config, Loaded
from cqs.errors import CqsError
from cqs.model.identity import Identities
from cqs.model.options.table import ARCHIVE
from cqs.model.queue import Queue, Settings
from cqs.server.runtime import backends, declared_users, identities, sockets, wiring
from cqs.server.runtime.supervisor import check_workers
from cqs.server.runtime.tls import load_certificate
from cqs.util.clock import Clock

_QUEUE_ARN = re.compile(r"arn:aws:sqs:(?P<region>[\w-]+):(?P<account>[0-9]{12}):(?P<name>[\w.-]+)")


async def try_start(loaded: Loaded[Config], clock: Clock) -> list[str]:
    """Rehearses a start with these settings. Raises what the start would raise, and returns its warnings. It changes no
    data. It reads the store only if that is in a data directory. Any other store is assumed to have the queues that the
    file names without declaring them."""
    config = loaded.config
    load_certificate(config.listening)
    sockets.resolve_addresses(config.listening, is_checked=config.security.auth != "open")
    check_workers(config)
    backend = backends.build_backend(config, clock)
    wiring.build_journal(config, clock)
    wiring.build_uploader(config, clock)
    await try_tracing(config)
    Issuers(config.security.oidc_issuers, clock)
    if config.notifications.webhook_ca:
        wiring.build_webhook_client(config)
    if urls := tuple(url for url in config.backends.redis if url != "spawn"):
        backends.build_connector(replace(config.backends, redis=urls), None, random.Random())
    stored = None
    if backend.is_shared:
        identities.make_sample(config)
    elif loaded.queues or loaded.topics or config.security.users_file:
        with suppress(CqsError):
            stored = await backend.read_catalog()
    users = stored.identities if stored else Identities(version=0)
    identities.check_data_keys(config, users)
    await declared_users.apply(config, identities.copy_accounts(config, users, clock))
    if stored is not None:
        return await try_declared(loaded, stored.queues, clock, stored.topics)
    assumed = _assume_queues(loaded)
    warnings = [f"queue {one.name} is not declared, so it must exist; `cqs doctor` checks that" for one in assumed]
    return warnings + await try_declared(loaded, assumed, clock)


def _assume_queues(loaded: Loaded[Config]) -> list[Queue]:
    declared = {(one.account, one.name) for one in loaded.queues}
    regions = {(account, name): region for account, name, region in _list_named(loaded) if name}
    return [
        Queue(
            account=account,
            name=name,
            region=regions[account, name],
            uid=uid,
            created_ms=0,
            modified_ms=0,
            settings=Settings(is_fifo=name.endswith(".fifo")),
        )
        for uid, (account, name) in enumerate(sorted(regions.keys() - declared), 1)
    ]


def _list_named(loaded: Loaded[Config]) -> Iterator[tuple[str, str | None, str]]:
    """Yields the account, name and region of each queue that a declaration refers to."""
    region = str(loaded.config.behaviour.region)
    attributes = [queue.attributes for queue in loaded.queues]
    yield from ((queue.account, queue.dead_letter, region) for queue in loaded.queues)
    yield from ((queue.account, ARCHIVE.find(queue.tags), region) for queue in loaded.queues)
    for topic in loaded.topics:
        for subscription in topic.subscriptions:
            attributes.append(subscription.attributes)
            yield from ((topic.account, name, region) for name in (subscription.queue, subscription.dead_letter))
    for one in attributes:
        for arn in _QUEUE_ARN.finditer(one.get("RedrivePolicy", "")):
            yield arn["account"], arn["name"], arn["region"]
