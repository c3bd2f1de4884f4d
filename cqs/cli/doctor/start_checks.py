"""Finds the settings that would keep a server from starting, even if the machine and the other servers are in order. It
runs the server's own start in memory, on a copy of the stored queues and users."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from cqs.auth.oidc.issuers import Issuers
from cqs.cli.doctor.running_server import ask_readiness
from cqs.config import Config, Loaded
from cqs.config.topics import DeclaredTopic
from cqs.errors import CannotStart, ConfigError, CqsError
from cqs.model.history import ARCHIVE_POLICY, HISTORY_TAG, REPLAY_POLICY
from cqs.model.identity import Identities
from cqs.model.queue import Queue
from cqs.model.topic import Topic
from cqs.node import bootstrap
from cqs.server.runtime import backends, declared_queues, declared_topics, declared_users, identities, sockets, wiring
from cqs.server.runtime.supervisor import check_workers
from cqs.service.dead_letter_retention import list_early_expiries
from cqs.store.backend import Catalogued
from cqs.telemetry.changes.notes import collect
from cqs.telemetry.journal.archive import open_archive
from cqs.util.clock import Clock
from cqs.util.disclosure import STANDING_BY
from cqs.util.finding import Finding, error, ok, warning


async def check_start(loaded: Loaded[Config], stored: Catalogued | None, clock: Clock) -> list[Finding]:
    """Returns what would keep a server from starting, apart from its port."""
    config = loaded.config
    found = [
        _run_check(lambda: check_workers(config)),
        _run_check(lambda: backends.build_backend(config, clock)),
        _run_check(lambda: Issuers(config.security.oidc_issuers, clock)),
        await _await_check(try_tracing(config)),
        _run_check(lambda: wiring.build_journal(config, clock))
        or _run_check(lambda: wiring.build_uploader(config, clock))
        or _probe_archive(config.journaling.journal_url),
    ]
    users = stored.identities if stored is not None else Identities(version=0)
    found.append(_run_check(lambda: identities.check_data_keys(config, users)))
    found += [_access_keys(config, users), *await _check_users_file(config, users, clock)]
    if config.notifications.webhook_ca:
        found.append(_run_check(lambda: wiring.build_webhook_client(config)))
    if stored is not None:
        found += await _check_declared(loaded, stored, clock)
    return [one for one in found if one is not None]


def _probe_archive(url: str) -> Finding | None:
    if not url:
        return None
    part = f"journal_url {url}"
    try:
        (archive := open_archive(url)).probe()
    except OSError as failure:
        remedy = (
            "check the bucket, the AWS_* variables and the permission s3:PutObject"
            if url.startswith("s3://")
            else "create or mount the folder, and let this user write to it"
        )
        return error(part, f"can't be written: {failure.strerror or failure}", remedy)
    return ok(part, "; ".join(["can be written", *archive.warnings]))


def check_port(config: Config) -> tuple[list[Finding], bool]:
    """Checks the port by listening on it for a moment. Returns the findings, and whether a CQS server has the port; if
    so, they pass on what its /ready says. A free port is only a warning, since the doctor also runs before a start."""
    listening = config.listening
    part = f"port {listening.port}"
    try:
        for opened in sockets.open_sockets(listening, is_checked=config.security.auth != "open"):
            opened.close()
    except CqsError as refused:
        token = config.monitoring.metrics_token
        state = ask_readiness(sockets.local_url(listening), token=token) if isinstance(refused, CannotStart) else None
        return ([_to_finding(refused)], False) if state is None else (_assess_readiness(part, state), True)
    if not listening.port:
        return [], False
    problem = f"nothing listens at {sockets.local_url(listening)}, so no server with these settings runs here"
    to_do = "start the server; if it should be running, see its log (with systemd: journalctl -u cqs)"
    return [warning(part, problem, to_do)], False


def _assess_readiness(part: str, state: Mapping[str, Any]) -> list[Finding]:
    to_do = "see the server's log"
    is_standby = state.get("reason", "").startswith(STANDING_BY)
    if "reason" in state and not is_standby:
        return [error(part, f"the CQS server on it is not ready: {state['reason']}", to_do)]
    troubles = [warning(part, f"the CQS server on it is degraded: {one}", to_do) for one in state.get("troubles", ())]
    return troubles or [ok(part, "a CQS server listens on it" + (", and stands by" if is_standby else ""))]


def _run_check(check: Callable[[], object]) -> Finding | None:
    try:
        check()
    except CqsError as refused:
        return _to_finding(refused)
    return None


async def _await_check(check: Awaitable[None]) -> Finding | None:
    try:
        await check
    except CqsError as refused:
        return _to_finding(refused)
    return None


def _to_finding(refused: CqsError) -> Finding:
    return error("settings", str(refused), "correct it: a server with these settings does not start")


def _access_keys(config: Config, stored: Identities) -> Finding | None:
    try:
        problem = identities.find_key_problem(config, stored)
    except ConfigError as refused:
        return _to_finding(refused)
    make_finding = warning if config.security.auth == "open" else error
    to_do = "restore the master key, which a backup of the store does not contain"
    return make_finding("access keys", problem, to_do) if problem else None


async def _check_users_file(config: Config, stored: Identities, clock: Clock) -> list[Finding]:
    """Reports the edits of the users file that are not in effect yet, unless no user was ever stored. Also reports the
    differences that applying the file would leave."""
    try:
        with collect() as changes:
            differences = await declared_users.apply(config, identities.copy_accounts(config, stored, clock))
    except CqsError as refused:
        return [_to_finding(refused)]
    to_do = "send SIGHUP to the server, or restart it"
    pending = [f"an edit is not in effect yet: user {one.target}: {one.detail}" for one in changes if stored.version]
    found = [warning("users_file", text, to_do) for text in pending]
    return found + [(error if one.is_refusal else warning)("users_file", one.text, one.to_do) for one in differences]


async def try_tracing(config: Config) -> None:
    tracing = wiring.build_tracing(config)
    if tracing is not None:
        await tracing.close()


async def _check_declared(loaded: Loaded[Config], stored: Catalogued, clock: Clock) -> list[Finding]:
    try:
        ignored = await try_declared(loaded, stored.queues, clock, stored.topics)
    except CqsError as refused:
        return [_to_finding(refused)]
    return [warning("settings", text, "check that this is what you want") for text in ignored]


def _assume_history(wanted: DeclaredTopic, topics: Sequence[Topic] | None) -> DeclaredTopic:
    """Returns the declared topic with a history, if the file says nothing of that and a client may have given it one.
    Its ReplayPolicy is then no error."""
    same = (one for one in topics or () if (one.account, one.name) == (wanted.account, wanted.name))
    may_have = topics is None or any(one.history or one.replays for one in same)
    if not may_have or not any(REPLAY_POLICY in one.attributes for one in wanted.subscriptions):
        return wanted
    if wanted.name.endswith(".fifo"):
        return replace(wanted, attributes={ARCHIVE_POLICY: '{"MessageRetentionPeriod": 1}', **wanted.attributes})
    return replace(wanted, tags={HISTORY_TAG: "1d", **wanted.tags})


async def try_declared(
    loaded: Loaded[Config], stored: Sequence[Queue], clock: Clock, topics: Sequence[Topic] | None = None
) -> list[str]:
    """Creates or updates the declared queues and topics in memory, and returns the warnings. `topics` are the stored
    ones, if those are known. Raises ConfigError."""
    engine = await wiring.build_empty_engine(loaded.config, clock)
    for queue in stored:
        await engine.store.create(queue)
    await bootstrap.start(engine)
    home = loaded.config.behaviour.account
    refused = await declared_queues.declare(engine, loaded.queues, home, loaded.topics)
    ignored = await declared_topics.declare(
        engine, [_assume_history(one, topics) for one in loaded.topics], home, refused
    )
    dormant = await declared_queues.settle_tags(engine, loaded)
    ignored += [f"at the next start: {text}" for text in dormant]
    known = {queue.key for queue, _ in list_early_expiries(stored)}  # `check_queues` reports these.
    early = [str(found) for queue, found in list_early_expiries(engine.registry) if queue.key not in known]
    return [*(f"not applied: {text}" for text in refused), *ignored, *early]
