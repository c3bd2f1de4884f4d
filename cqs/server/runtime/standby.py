"""Runs a server of a pair while it stands by. It joins the election, which chooses the active server, and rehearses the
takeover. The time for which a server is active is called a term.

A rehearsal does what the beginning of a term does, on new connections, and changes nothing. So whatever would keep the
server from taking over at night shows while the active one still serves.
"""

import asyncio
import hashlib
import socket
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

import msgspec
import structlog

from cqs import __version__
from cqs.api.forwarding.handshake import seal_key
from cqs.auth.oidc.issuers import Issuers
from cqs.coherence.evidence.settling import Settler
from cqs.config import Config, Loaded
from cqs.errors import ConfigError, CqsError
from cqs.model import features
from cqs.model.identity import Identities, Mode
from cqs.server.runtime import backends, declared_users, identities, wiring
from cqs.server.runtime.readiness import CHECK_S
from cqs.server.runtime.sockets import list_addresses
from cqs.store.backend import Backend
from cqs.store.election import Election, StandbyHealth
from cqs.store.interface import PairServer, Store
from cqs.store.scans import StoreScans
from cqs.util.aio import cancel_all
from cqs.util.clock import Clock, SystemClock
from cqs.util.failures import HANG, STORE, Failures, find_failures, isolate, report_progress
from cqs.util.loops import DONE, Loop, Sleep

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
    await backend.check_start()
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
        await backend.require(features.ENCRYPTED_MESSAGES)  # Now, so that no takeover is refused.
    return has_intents


async def wait_for_term(
    config: Config, backend: Backend, election: Election, find_trouble: Callable[[], str], *, has_intents: bool
) -> None:
    """Rehearses until the election is won. `find_trouble` returns any further problem to report to the other
    servers. With `has_intents`, it settles those that this server's last term left open."""
    find_failures().excuse(STORE)  # The last term's work is not tried again here.
    rehearsals = _Rehearsals(config, backend, election, find_trouble)
    loops = [
        Loop("rehearsal", "Nothing checks that this standby can take over.", rehearsals.step, RETRY_S, first_s=0),
        Loop("standby health", "The active server does not learn of this one's problems.", rehearsals.share, CHECK_S),
    ]
    if has_intents:
        effect = "The journal lacks the outcome of this server's last calls."
        loops.append(Loop("standby settling", effect, partial(_try_settling, config, backend), REHEARSE_S, first_s=0))
    tasks = [loop.start() for loop in loops]
    try:
        await election.win()
    finally:
        await cancel_all(tasks)


def list_failing_work(failures: Failures, election: Election) -> list[str]:
    """Describes the background work of a standby that keeps failing. An outage of the database says everything."""
    if not election.is_store_reached:
        failures.excuse(STORE, HANG)
    return [one.describe() for one in failures.list_troubles()]


async def _try_settling(config: Config, backend: Backend) -> Sleep | None:
    """Settles the journal's open intents, which the active server can't see. If a term begins first, that does it."""
    with isolate("", "settling_postponed"):  # Each attempt begins a file, so the next one waits for the whole period.
        async with backend.borrow_store() as store:
            await _settle(config, store, backend.shared_clock or SystemClock())
        return DONE
    return None


async def _settle(config: Config, store: Store, clock: Clock) -> None:
    journal = wiring.build_journal(config, clock)
    assert journal is not None
    # The store is not local, since the last term may not be fenced off yet.
    settler = Settler(log=journal, clock=clock, store=store, scans=StoreScans(), is_local=False)
    try:
        await journal.open()
        while not settler.is_done:
            await settler.step()
            report_progress()
            await asyncio.sleep(RETRY_S)
    finally:
        closing = asyncio.create_task(journal.close())
        try:
            await asyncio.shield(closing)
        finally:
            await closing  # Also if a term begins just now, which opens the journal again.


@dataclass(slots=True)
class _Rehearsals:
    """Rehearses the takeover, and publishes each outcome. A server whose rehearsal is slow does not count as a standby,
    but takes over all the same: late is better than never."""

    config: Config
    backend: Backend
    election: Election
    find_trouble: Callable[[], str]
    _trouble: str = ""
    """What the last rehearsal has found."""
    _steps_left: int = 0

    async def step(self) -> None:
        """Rehearses if that is due, or if an unfit active server waits for a fresh proof. Call it every RETRY_S."""
        self._steps_left -= 1
        if self._steps_left > 0 and not any(one.is_active and not one.is_fit for one in self.election.servers):
            return
        clock = self.backend.shared_clock or SystemClock()
        self._steps_left, began_s, began_ms = 0, clock.monotonic_s(), clock.now_ms()
        late = asyncio.get_running_loop().call_later(REHEARSAL_S_MAX, self._report_health, StandbyHealth(trouble=_SLOW))
        try:
            troubles = [*await _rehearse(self.config, self.backend), self.find_trouble()]
        except CqsError as error:
            self._report_health(StandbyHealth(failure=str(error)))
        except Exception as error:
            self._report_health(StandbyHealth(failure=f"unexpected {type(error).__name__}"))
            raise
        else:
            if (took_s := clock.monotonic_s() - began_s) < REHEARSAL_S_MAX:
                self._report_health(StandbyHealth(True, trouble=" ".join(filter(None, troubles)), began_ms=began_ms))
            self._steps_left = round(max(REHEARSE_S, PAUSE_FACTOR * took_s) / RETRY_S)
        finally:
            late.cancel()

    def share(self) -> None:
        """Publishes the present state of background work, even if the rehearsals have stopped."""
        self._report_health(self.election.health._replace(trouble=self._trouble))

    def _report_health(self, health: StandbyHealth) -> None:
        election, self._trouble = self.election, health.trouble
        troubles = health.trouble, *list_failing_work(find_failures(), election)
        health = health._replace(trouble=" ".join(filter(None, troubles)))
        if (reason := health.failure or health.trouble) and health[:3] != election.health[:3]:
            _log.warning("rehearsal_failed" if not health.is_proved else "trouble", reason=reason)
        elif health.is_proved and not election.health.is_proved:
            _log.info("rehearsed")
        election.health = health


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
    await asyncio.to_thread(Issuers, config.security.oidc_issuers, SystemClock())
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
        "oidc_issuers": ", ".join(sorted(entry.url for entry in config.security.oidc_issuers)) or "none",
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
