"""Runs a server of a pair while it stands by. It joins the election, which chooses the active server, and rehearses the
takeover. The time for which a server is active is called a term.

A rehearsal does what the beginning of a term does, on new connections, and changes nothing. So whatever would keep the
server from taking over at night shows while the active one still serves.
"""

from __future__ import annotations

import asyncio
import hashlib
import socket
from collections.abc import Callable
from dataclasses import replace

import msgspec
import structlog

from cqs import __version__, features
from cqs.api.forwarding.handshake import seal_key
from cqs.clock import Clock, SystemClock
from cqs.coherence.settling import Settler
from cqs.config import Config, Loaded
from cqs.errors import ConfigError, CqsError
from cqs.identity import Identities, Mode
from cqs.runtime import backends, declared_users, identities, wiring
from cqs.runtime.sealing import require_encryption
from cqs.runtime.sockets import list_addresses
from cqs.store.backend import Backend
from cqs.store.election import Election, StandbyHealth
from cqs.store.interface import PairServer, Store
from cqs.store.scans import StoreScans
from cqs.util.failures import report_failure

REHEARSE_S, RETRY_S = 15.0, 1.0
"""The pause between two rehearsals, and after one that has failed."""
PAUSE_FACTOR = 10
"""The least ratio of a pause to the duration of the successful rehearsal before it."""
REHEARSAL_S_MAX = 10.0
_SLOW = (
    f"A rehearsal takes over {REHEARSAL_S_MAX:.0f} s. Either this server or the database is overloaded, or the tables "
    "need a vacuum."
)
_MODES: list[str] = list(Mode)
"""The modes of `auth`, from the most open to the strictest."""
_log = structlog.get_logger("cqs.server")


async def join(loaded: Loaded[Config], backend: Backend, election: Election, port: int, peer_key: bytes) -> bool:
    """Checks this server's settings, joins the election, and compares the settings with the other servers'. Returns
    whether the journal has open intents. Raises ConfigError, CannotStart, StoreUnavailable."""
    config, has_intents = loaded.config, False
    if (journal := wiring.build_journal(config, SystemClock())) is not None:
        # Also ends the gap that a kill has left, which would void every audit until this server is next active.
        await journal.open()
        has_intents = bool(journal.take_orphans())
        await journal.close()
    await _rehearse_parts(config)
    stored = (await backend.read_catalog()).identities
    identities.check_data_keys(config, stored)
    identities.check_master_key(config, stored)
    await _rehearse_users_file(config, stored)
    name, url = backends.describe_node(config)
    addresses = await asyncio.to_thread(list_addresses, replace(config.listening, port=port), socket.gethostname())
    me = PairServer(
        name=name,
        url=url,
        version=__version__,
        features=features.NAMES,
        addresses=tuple(dict.fromkeys(filter(None, (config.clustering.node_url, *addresses)))) if peer_key else (),
        peer_key=seal_key(peer_key, identities.build_configured_cipher(config)),
        key_sample=identities.make_sample(config),
        settings=_list_settings(loaded),
    )
    await election.open(me)
    for other in election.servers:
        identities.check_sample(config, other.key_sample, other.name)
        _check_settings(config, other)
    if config.security.is_encrypt_messages and not stored.data_keys:
        await require_encryption(backend)  # Now, so that no takeover is refused.
    return has_intents


async def wait_for_term(
    config: Config, backend: Backend, election: Election, find_trouble: Callable[[], str], *, has_intents: bool
) -> None:
    """Rehearses until the election is won. `find_trouble` returns any further problem to report to the other
    servers. With `has_intents`, it settles those that this server's last term left open."""
    tasks = [asyncio.create_task(_keep_rehearsing(config, backend, election, find_trouble))]
    if has_intents:
        tasks.append(asyncio.create_task(_keep_settling(config, backend)))
    try:
        await election.win()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def _keep_settling(config: Config, backend: Backend) -> None:
    """Settles the journal's open intents, which the active server can't see. If a term begins first, that does it."""
    while True:
        try:
            async with backend.borrow_store() as store:
                return await _settle(config, store, backend.shared_clock or SystemClock())
        except Exception as error:
            _log.debug("settling_postponed", reason=report_failure(error))
        await asyncio.sleep(REHEARSE_S)


async def _settle(config: Config, store: Store, clock: Clock) -> None:
    journal = wiring.build_journal(config, clock)
    assert journal is not None
    settler = Settler(journal, clock, store, StoreScans(), is_local=False)  # The last term may not be fenced off yet.
    try:
        await journal.open()
        while not settler.is_done:
            await settler.step()
            await asyncio.sleep(RETRY_S)
    finally:
        closing = asyncio.create_task(journal.close())
        try:
            await asyncio.shield(closing)
        finally:
            await closing  # Also if a term begins just now, which opens the journal again.


async def _keep_rehearsing(
    config: Config, backend: Backend, election: Election, find_trouble: Callable[[], str]
) -> None:
    """Rehearses the takeover for ever, and publishes each outcome. A server whose rehearsal is slow does not count as a
    standby, but takes over all the same: late is better than never."""
    loop = asyncio.get_running_loop()
    clock = backend.shared_clock or SystemClock()

    def publish(health: StandbyHealth) -> None:
        if (reason := health.failure or health.trouble) and health[:3] != election.health[:3]:
            _log.warning("rehearsal_failed" if not health.is_proved else "trouble", reason=reason)
        elif health.is_proved and not election.health.is_proved:
            _log.info("rehearsed")
        election.health = health

    while True:
        began_s, began_ms = clock.monotonic_s(), clock.now_ms()
        late = loop.call_later(REHEARSAL_S_MAX, publish, StandbyHealth(trouble=_SLOW))
        try:
            troubles = [*await _rehearse(config, backend), find_trouble()]
        except Exception as error:
            publish(StandbyHealth(failure=report_failure(error)))
            pause_s = RETRY_S
        else:
            took_s = clock.monotonic_s() - began_s
            if took_s < REHEARSAL_S_MAX:
                publish(StandbyHealth(is_proved=True, trouble=" ".join(filter(None, troubles)), began_ms=began_ms))
            pause_s = max(REHEARSE_S, PAUSE_FACTOR * took_s)
        finally:
            late.cancel()
        for _ in range(round(pause_s / RETRY_S)):
            await asyncio.sleep(RETRY_S)
            if any(one.is_active and not one.is_fit for one in election.servers):  # It waits for a fresh proof.
                break


async def _rehearse(config: Config, backend: Backend) -> list[str]:
    """Rehearses the takeover once. Raises an error that would stop a takeover, and returns the lesser problems."""
    await _rehearse_parts(config)
    await asyncio.to_thread(wiring.check_journal, config)
    stored = await backend.rehearse_term()
    identities.check_data_keys(config, stored)
    troubles = [] if config.security.auth == Mode.OPEN else [identities.find_key_problem(config, stored)]
    try:
        await _rehearse_users_file(config, stored)
    except CqsError as error:
        troubles.append(f"The users file would not be applied: {error}")
    return troubles


async def _rehearse_parts(config: Config) -> None:
    await asyncio.to_thread(wiring.build_webhook_client, config)  # It reads all authorities.
    if (tracing := wiring.build_tracing(config)) is not None:
        await tracing.close()


async def _rehearse_users_file(config: Config, stored: Identities) -> None:
    await declared_users.apply(config, identities.copy_accounts(config, stored, SystemClock()), is_shared=True)


def _list_settings(loaded: Loaded[Config]) -> dict[str, str]:
    declared = [replace(one, origin="") for one in loaded.queues], [replace(one, origin="") for one in loaded.topics]
    digest = hashlib.sha256(msgspec.json.encode(declared, enc_hook=dict, order="sorted")).hexdigest()[:12]
    config = loaded.config
    return {
        "auth": config.security.auth,
        "account": config.behaviour.account,
        "declared queues or topics": digest,
        "encrypt_messages": str(config.security.is_encrypt_messages).lower(),
    }


def _check_settings(config: Config, other: PairServer) -> None:
    """Refuses a more open `auth` than the other server has, or another account. Other differences are only reported,
    since a change of settings reaches one server first."""
    auth, account = other.settings.get("auth"), other.settings.get("account", config.behaviour.account)
    to_do = "give both the same, or stop that one first"
    if auth in _MODES and _MODES.index(config.security.auth) < _MODES.index(auth):
        raise ConfigError(f"auth: the running server {other.name} has {auth}, which lets fewer clients in; {to_do}")
    if account != config.behaviour.account:
        raise ConfigError(f"account: the running server {other.name} has {account}; {to_do}")
