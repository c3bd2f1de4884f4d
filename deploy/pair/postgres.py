"""Private PostgreSQL servers from Debian's package: one alone, or a primary with a synchronous replica."""

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from deploy.cluster.ports import ends_with_parent, free_ports
from deploy.cluster.process import Process
from deploy.cluster.started import Started

DEFAULT_PORT = 5432
NAMES = ("db1", "db2")
"""The `cluster_name`s of a primary and its replica. A replica connects to its primary under that name."""


class PostgresFailed(Exception):
    """The text contains what PostgreSQL said."""


class Postgres(Process):
    """One server with its files in `folder`. The superuser `postgres` needs no password on the Unix socket there. With
    a `port` it also listens on 127.0.0.1, where it asks for passwords."""

    def __init__(self, folder: Path, port: int = 0, settings: Mapping[str, str] | None = None) -> None:
        super().__init__("PostgreSQL", folder / "log", PostgresFailed)
        self.folder, self.port, self.settings = folder, port, dict(settings or {})
        self._options: dict[str, Any] = {"cwd": folder, "stdin": subprocess.DEVNULL, "start_new_session": True}
        self._options["env"] = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
        if os.getuid() == 0:  # PostgreSQL does not run as root
            self._options |= {"user": "postgres", "group": "postgres", "extra_groups": []}

    def create(self, primary: Postgres | None = None) -> None:
        """Creates its files: empty, or as a replica of the running `primary`."""
        _find_program("initdb")
        self.folder.mkdir(exist_ok=True)
        if "user" in self._options:
            shutil.chown(self.folder, "postgres")
        if primary is None:
            access = ["--auth-local=trust", "--auth-host=scram-sha-256", "--username=postgres"]
            self._run("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", *access, "data")
        else:
            self._run("pg_basebackup", *primary._address, "--no-sync", "--checkpoint=fast", "-R", "-D", "data")

    def start(self) -> None:
        """Returns when it accepts connections."""
        command = [_find_program("postgres"), "-D", "data", "-k", str(self.folder)]
        command += ["-p", str(self.port or DEFAULT_PORT), "-h", "127.0.0.1" if self.port else ""]
        command += [f"--{name}={value}" for name, value in self.settings.items()]
        self.spawn(command, preexec_fn=ends_with_parent(signal.SIGQUIT), **self._options)
        probe = [_find_program("pg_isready"), "-q", *self._address]
        self.wait_until(lambda: subprocess.run(probe, **self._options).returncode == 0)

    def stop(self) -> None:
        """A fast shutdown, with a checkpoint. Idempotent."""
        self._end(signal.SIGINT)

    def kill(self) -> int:
        """Ends all its processes at once, as in a crash: the next start recovers from the log. Idempotent."""
        return self._end(signal.SIGQUIT)

    def ask(self, sql: str, database: str = "postgres") -> str:
        """Runs it as the superuser, and returns the rows as lines, with `|` between the columns."""
        return self._run("psql", *self._address, "-XAtq", "-d", database, "-c", sql).strip()

    @property
    def _address(self) -> list[str]:
        return ["-h", str(self.folder), "-p", str(self.port or DEFAULT_PORT), "-U", "postgres"]

    def _run(self, program: str, *arguments: str) -> str:
        done = subprocess.run([_find_program(program), *arguments], capture_output=True, text=True, **self._options)
        if done.returncode:
            raise PostgresFailed(f"{program} failed: {done.stderr.strip()}")
        return str(done.stdout)


class ReplicatedPostgres(Started):
    """A `primary` whose commits wait for its `standby`, with a database `cqs` that the ordinary role `cqs` owns. Use it
    in a `with` statement; its files are deleted at the end."""

    def __init__(self, settings: Mapping[str, str] | None = None) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="cqs-pg-"))
        self.folder.chmod(0o711)
        self.password = secrets.token_hex(12)
        self.ports = free_ports(["127.0.0.1"], 2)
        settings = {"wal_keep_size": "256MB", "wal_retrieve_retry_interval": "200ms", **(settings or {})}
        self.primary, self.standby = (
            Postgres(self.folder / str(port), port, settings | {"cluster_name": name})
            for port, name in zip(self.ports, NAMES, strict=True)
        )

    @property
    def url(self) -> str:
        """Names both servers, so it holds after a promotion."""
        return self.build_url(self.ports)

    def build_url(self, ports: Sequence[int]) -> str:
        """For other ports on 127.0.0.1, such as those of proxies."""
        return f"postgresql://cqs:{self.password}@{','.join(f'127.0.0.1:{port}' for port in ports)}/cqs"

    def start(self) -> None:
        self.primary.create()
        self.primary.start()
        self.primary.ask(f"CREATE ROLE cqs LOGIN PASSWORD '{self.password}'")
        self.primary.ask("CREATE DATABASE cqs OWNER cqs")
        self.primary.ask(f"ALTER SYSTEM SET synchronous_standby_names = '{', '.join(NAMES)}'")
        self.primary.ask("SELECT pg_reload_conf()")
        self.attach_standby()

    def promote(self) -> None:
        """Kills the primary and promotes the replica; the two swap names. Commits wait until `attach_standby`."""
        self.primary.kill()
        if self.standby.ask("SELECT pg_promote()") != "t":
            raise PostgresFailed(f"The replica was not promoted: {self.standby.end_of_log()}")
        self.primary, self.standby = self.standby, self.primary

    def attach_standby(self) -> None:
        """Replaces the replica with a new copy of the primary, and returns when that is synchronous."""
        self.standby.kill()
        shutil.rmtree(self.standby.folder / "data", ignore_errors=True)
        self.standby.create(self.primary)
        self.standby.start()
        self.wait_for_standby()

    def wait_for_standby(self) -> None:
        """Returns when it is synchronous, so that commits succeed."""
        states = "SELECT sync_state FROM pg_stat_replication"
        self.standby.wait_until(lambda: "sync" in self.primary.ask(states).split(), "become a synchronous replica")

    def stop(self) -> None:
        self.primary.kill()
        self.standby.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def _find_program(name: str) -> str:
    """Debian keeps the server's programs off the PATH."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3]))
    if not found:
        raise PostgresFailed("PostgreSQL is not installed: apt-get install postgresql")
    return str(found[-1].with_name(name))
