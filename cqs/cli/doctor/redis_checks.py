"""Checks Redis servers: a probe message, settings that could lose data silently, memory and clocks."""

import asyncio
import random
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from cqs.cache.redis import health, replies, url
from cqs.cache.redis.health import (
    CONTENT_SHARE,
    ENTRY_SHARE,
    NO_EVICTION,
    ProbeResult,
    Unfit,
    has_append_only_file,
    is_volatile,
    limit_contents,
    look,
    read_memory_limit,
    read_memory_max,
    read_run_id,
)
from cqs.cache.redis.probe import FAILS
from cqs.cache.redis.replies import (
    NEEDLESS_LOGIN,
    NO_LOGIN,
    TOO_LITTLE,
    UNREACHABLE,
    WRONG_LOGIN,
    ConnectionLost,
    Unusable,
    find_causes,
    in_words,
)
from cqs.cache.redis.sentinel import NO_MASTER, Master, ask, lacks_quorum, list_sentinels, read_master
from cqs.cache.redis.subscriber import NO_PUB_SUB
from cqs.cache.redis.url import Address
from cqs.config.settings import Backends
from cqs.config.values import show_size
from cqs.errors import CacheUnavailable, CannotStart
from cqs.model.sharding.server_list import ServerList, build_configured
from cqs.server.runtime.backends import build_connector
from cqs.server.runtime.redis_process import PrivateRedis, find_program
from cqs.util.clock import Clock
from cqs.util.finding import Finding, check_clock, error, ok, warning

ACL_RULES = "~* &* +@all -@admin"
"""Rules that suffice for CQS's user: keys, channels and commands."""
_SET_TLS = "set redis_tls_cert and redis_tls_key if it wants a client certificate, and redis_ca to its authority"
_ALLOW = f"ACL SETUSER <user> {ACL_RULES}"
_WRONG_IP, _WRONG_NAME = "IP address mismatch", "Hostname mismatch"


async def check_redis(wanted: Backends, stored: ServerList | None, clock: Clock) -> list[Finding]:
    """Checks the configured servers and those of the cluster's `stored` list. Raises ConfigError for an invalid
    address."""
    addresses, findings = _choose_servers(wanted, stored)
    looks = await asyncio.gather(
        *(look(address, random.Random(), clock) for address in addresses), return_exceptions=True
    )
    part_by_run_id: dict[str, str] = {}
    for address, found in zip(addresses, looks, strict=True):
        part = f"redis {address}"
        if isinstance(found, CacheUnavailable):
            findings.append(_unusable(part, found, address))
        elif isinstance(found, BaseException):
            raise found
        else:
            findings += _health(part, found, wanted.redis_memory)
            findings += await check_sentinels(part, address)
            run_id = read_run_id(found.info)
            if run_id in part_by_run_id:
                findings.append(
                    error(part, f"it is the same server as {part_by_run_id[run_id]}", "give each server once")
                )
            part_by_run_id.setdefault(run_id, part)
    return findings


async def check_private_redis(clock: Clock) -> Finding:
    """Starts a server as `--redis spawn` would, and tries it."""
    part, program = "redis spawn", find_program()
    if not program:
        return error(part, "no redis-server and no valkey-server on the PATH", "apt-get install redis-server")
    try:
        private = PrivateRedis()
    except CannotStart as failure:
        return error(part, str(failure), "repair its installation")
    address = url.parse(private.url)
    try:
        await look(address, random.Random(), clock)
    except CacheUnavailable as failure:
        return _unusable(part, failure, address)
    finally:
        private.stop()
    return ok(part, program)


def _choose_servers(wanted: Backends, stored: ServerList | None) -> tuple[list[Address], list[Finding]]:
    """Returns the servers that a node may connect to, and a finding for each configured one that it will not."""
    places = [place for place in wanted.redis if place != "spawn"]
    if not places:
        return [], []
    connector = build_connector(replace(wanted, redis=tuple(places)), None, random.Random())
    configured = connector.addresses
    if stored is None:
        return configured, []
    listed = [connector.resolve(server) for server in stored.listed.values()]
    unlisted = [address for address in configured if url.server_name(address) not in stored.listed]
    if stored.configuration != build_configured(wanted.redis_list_version, connector.urls).configuration:
        return listed + unlisted, []  # this configuration may replace the list
    return listed, [ok(f"redis {address}", "removed from the cluster's list, and not used") for address in unlisted]


_TO_DO = (
    (replies.WRONG_LOGIN, "correct it in redis://[user:password@]host"),
    (replies.NO_LOGIN, "write redis://:password@host"),
    (replies.NEEDLESS_LOGIN, "set requirepass on that server, or remove the password from its address"),
    (replies.PROTECTED, "set a password there (requirepass), or `protected-mode no` if only trusted hosts reach it"),
    (replies.TOO_LITTLE, _ALLOW),
    (FAILS, f"find out why it refuses; if a permission is missing, {_ALLOW}"),
)


def _unusable(part: str, failure: CacheUnavailable, address: Address) -> Finding:
    if isinstance(failure, Unfit):
        return error(part, failure.reason, failure.to_do)
    reason, causes = in_words(failure, address), find_causes(failure, address)
    if address.sentinels and (to_do := advise_on_discovery(reason, causes)):
        return error(part, reason, to_do)
    for cause, to_do in _TO_DO:
        if cause in causes:
            return error(part, reason, to_do)
    if isinstance(failure, ConnectionLost):
        reason, causes = f"{UNREACHABLE}: {reason}", {UNREACHABLE}
    if address.tls and re.search("(?i)ssl|certificate|closed|reset|broken pipe", reason):
        return error(part, f"it {reason}", _SET_TLS)
    if "reset by peer" in reason:
        return error(part, f"it {reason}", "write rediss:// if it uses TLS; otherwise check its log and the network")
    if UNREACHABLE in causes:
        return error(
            part, f"it {reason}", "start it, or correct its address; check the network between it and this machine"
        )
    return error(part, f"it refuses the connection: {reason}", "check its log, and correct its address in `redis`")


def _health(part: str, found: ProbeResult, budget_bytes: int) -> list[Finding]:
    info = found.info
    version = info.get("redis_version", "?")
    wrong: list[Finding] = []
    if not found.is_tried:
        wrong.append(error(part, "it is full, and refuses a probe message", "raise maxmemory, or add a server"))
    if found.why_unsubscribed:
        wrong.append(warning(part, f"{NO_PUB_SUB}: {found.why_unsubscribed}", _ALLOW))
    wrong += _persistence(part, found)
    wrong += _memory(part, info, budget_bytes)
    wrong += check_clock(part, found.ahead_ms)
    name = f"Valkey {info['valkey_version']}" if "valkey_version" in info else f"Redis {version}"
    unknown = "; without CONFIG, whether it saves to disk is not known" if found.save_points is None else ""
    used = f"{_used(info) / 1e6:.0f} MB used{' besides keys that it may evict' if is_volatile(info) else ''}"
    if (kept := limit_contents(info, budget_bytes)) < budget_bytes:
        used += f", {kept / 1e6:.0f} MB of redis_memory usable under its maxmemory"
    return wrong or [ok(part, f"{name}, {used}, clock {found.ahead_ms:+.0f} ms{unknown}")]


def _persistence(part: str, found: ProbeResult) -> Iterator[Finding]:
    if found.save_points:
        to_do = 'run CONFIG SET save "", and set the same in redis.conf'
        yield warning(part, f'it saves to disk (save "{found.save_points}")', to_do)
    if has_append_only_file(found.info):
        yield warning(
            part, "it writes an append-only file", "run CONFIG SET appendonly no, and set the same in redis.conf"
        )


def _memory(part: str, info: Mapping[str, str], budget_bytes: int) -> Iterator[Finding]:
    if "maxmemory_policy" not in info:
        yield warning(part, "it does not tell whether it evicts keys", NO_EVICTION)
    limit, room = read_memory_max(info), read_memory_limit(info)
    if room and limit_contents(info, budget_bytes) > room * ENTRY_SHARE:
        yield warning(
            part,
            f"redis_memory is {show_size(budget_bytes)}, but the server has only {room / 1e6:.0f} MB in all",
            f"lower redis_memory to {room * CONTENT_SHARE / 1e6:.0f}MB, or set maxmemory there",
        )
    if limit and _used(info) > limit * ENTRY_SHARE:
        yield warning(part, f"it is nearly full: {_used(info)} of {limit} bytes", "raise maxmemory, or add a server")


def _used(info: Mapping[str, str]) -> int:
    return int(info["used_memory"])


async def check_sentinels(part: str, address: Address) -> list[Finding]:
    """Returns what is wrong with the Sentinels of a server that can be used; nothing if it has none.

    Each Sentinel must name the same master, and enough must be up for a failover.
    """
    places, timeout_s = list_sentinels(address), health.PROBE_S_MAX / 3
    answers = await asyncio.gather(*(ask(one, read_master, timeout_s) for one in places), return_exceptions=True)
    findings, masters = [], {}
    for place, answer in zip(places, answers, strict=True):
        if isinstance(answer, Master):
            masters[place] = str(Address(*answer.place))
        else:
            to_do = _advise_on_sentinel(str(answer), answer.causes if isinstance(answer, Unusable) else ())
            findings.append(warning(part, f"Sentinel {place}: {answer}", to_do))
    if len(set(masters.values())) > 1:
        named = ", ".join(f"{place} names {master}" for place, master in masters.items())
        to_do = "unless a failover is under way, check their configuration and the network between them"
        findings.append(warning(part, f"its Sentinels disagree: {named}", to_do))
    lacks = await asyncio.gather(*(ask(one, lacks_quorum, timeout_s) for one in masters), return_exceptions=True)
    if True in lacks and False not in lacks:
        to_do = "start the others, or run SENTINEL RESET on the rest if they are gone for good"
        findings.append(warning(part, "too few Sentinels are up for a failover", to_do))
    elif places and False not in lacks and 2 * len(masters) <= len(places):  # None may be asked for the quorum.
        text = (
            f"only {len(masters)} of {len(places)} Sentinels can be asked; no failover is possible without a majority"
        )
        findings.append(warning(part, text, "bring the others back"))
    return findings


def advise_on_discovery(reason: str, causes: Collection[str]) -> str:
    """Returns what to do if a server can't be used because of its Sentinels or of what they announce, else ""."""
    if NO_MASTER in causes:
        return _advise_on_sentinel(reason, causes)
    if _WRONG_IP in reason:
        return (
            "Sentinel announces an IP address: add it to the certificate, or set resolve-hostnames and "
            "announce-hostnames to yes there, and use names in `sentinel monitor` and replica-announce-ip"
        )
    return "add the name that Sentinel announces to the certificate" if _WRONG_NAME in reason else ""


def _advise_on_sentinel(reason: str, causes: Collection[str]) -> str:
    if _WRONG_IP in reason or _WRONG_NAME in reason:
        return "write each Sentinel's host as its certificate has it"
    if "SSL" in reason:
        return (
            "set redis_ca to the Sentinels' authority, and redis_tls_cert and redis_tls_key if they want a certificate"
        )
    if TOO_LITTLE in causes:
        return "on each Sentinel, ACL SETUSER <user> +sentinel|get-master-addr-by-name +sentinel|master"
    if any(one in causes for one in (WRONG_LOGIN, NO_LOGIN, NEEDLESS_LOGIN)):
        return "correct redis_sentinel_user and redis_sentinel_password"
    return "start the Sentinels, or correct their addresses or the master's name"
