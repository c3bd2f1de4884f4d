"""Checks this machine: the open-file limit, the data folder and its disk, the certificate."""

import os
import resource
import shutil
from collections.abc import Iterator
from pathlib import Path

from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.config.values import show_size, with_home
from cqs.errors import ConfigError
from cqs.server.runtime.open_files import FILES_RESERVED, is_too_low
from cqs.server.runtime.tls import days_left, load_certificate
from cqs.server.runtime.wiring import journal_folder
from cqs.store.backend import Backend
from cqs.telemetry.journal import spool
from cqs.util.files import list_root_only
from cqs.util.finding import Finding, error, ok, warning
from cqs.util.plural import counted

FREE_BYTES_MIN = 100_000_000
FREE_BYTES_ADVISED = 1_000_000_000
DAYS_LEFT_MIN = 14


def check_host(config: Config, backend: Backend | None) -> Iterator[Finding]:
    """Runs all checks that need no other machine. `backend` is None if the settings allow none."""
    yield _files(config.bounds.connections_max)
    if not config.storage.is_in_memory:
        folder = resolve_data_dir(config.storage)
        yield from _folder("data folder", folder, "data_dir")
        if backend is not None and os.access(folder, os.R_OK | os.X_OK):
            yield from backend.check_files()
    yield from _certificate(config)
    if journal := journal_folder(config):
        yield from _folder("journal folder", journal, "journal_dir")
        if problem := spool.probe():
            yield warning("journal memory", problem, spool.REMEDY)
    if backend is not None and backend.is_shared and config.security.auth != "open" and not config.security.master_key:
        problem = f"not given; with {backend.title} every node needs the same one"
        yield error("master_key", problem, "openssl rand -base64 32")


def _files(connections_max: int) -> Finding:
    """Checks that the hard limit on open files allows this many connections. The server raises the soft limit to the
    hard one by itself."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < connections_max + FILES_RESERVED:
        make_finding = error if is_too_low(hard) else warning
        return make_finding(
            "open files",
            f"{hard} may be open, and connections_max is {connections_max}",
            f"ulimit -Hn {connections_max + FILES_RESERVED} (LimitNOFILE= in systemd), or lower connections_max",
        )
    return ok("open files", f"{'any number' if hard == resource.RLIM_INFINITY else hard} may be open")


def _folder(what: str, folder: Path, setting: str) -> Iterator[Finding]:
    part = f"{what} {folder}"
    there = next(one for one in (folder, *folder.parents) if os.path.lexists(one))
    if not os.path.isdir(there):
        problem = "is a dangling link" if os.path.islink(there) else "is a file"
        yield error(part, f"{there} {problem}", f"name a folder ({setting})")
        return
    if not os.access(there, os.R_OK | os.W_OK | os.X_OK):
        yield error(part, f"{there} can't be used by this user", f"chown it, or name another folder ({setting})")
        return
    if names := ", ".join(path.name for path in list_root_only(folder)):
        yield error(part, f"only root can use {names}", f"chown them to the owner of {folder}")
    free = shutil.disk_usage(there).free
    if free < FREE_BYTES_ADVISED:
        make_finding = error if free < FREE_BYTES_MIN else warning
        yield make_finding(
            part, f"its disk has {free / 1e6:.0f} MB left", "free space there, or name a folder elsewhere"
        )
    else:
        yield ok(part, f"{'exists' if folder == there else 'will be created'}, {show_size(free // 10**9 * 10**9)} free")


def _certificate(config: Config) -> Iterator[Finding]:
    listening = config.listening
    try:
        certificate = load_certificate(listening)
        if certificate is None:
            return
        part = f"certificate {listening.tls_cert}"
        days = days_left(with_home(listening.tls_cert), with_home(listening.tls_key))
    except ConfigError as wrong:
        yield error("certificate", str(wrong), "correct tls_cert and tls_key")
        return
    if days < DAYS_LEFT_MIN:
        make_finding = error if days < 0 else warning
        problem = "it has expired" if days < 0 else f"it expires in {counted(round(days), 'day')}"
        yield make_finding(part, problem, "renew it, and send SIGHUP to the server")
    else:
        yield ok(part, f"valid for {counted(round(days), 'day')}")
