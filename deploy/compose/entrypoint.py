#!/opt/cqs/bin/python
"""The image's entry point, which is the `cqs` command with a default for containers, and its health check.

`docker run -p` forwards to the container's own address, never to its loopback. So a server without a `host` setting
listens on all IPv4 addresses, but only where that leaves it to `-p` who gets in: not in the host's network, and not in
a Kubernetes pod, which the whole cluster reaches. Of IPv6 it takes only loopback, for clients of `localhost`, since a
container's IPv6 address may be public. A `host` that is set needs `open_to_network` as it does everywhere.

The image can take the place of ElasticMQ's: it reads the file that is mounted or named for that server, and keeps its
data on a volume at that server's /data. `docker exec` passes by the entry point, so the image's `cqs` is a link to this
file, and finds the same data.
"""

import json
import os
import re
import ssl
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

INTERFACES = Path("/sys/class/net")
ELASTICMQ_FILE = Path("/opt/elasticmq.conf")
MOUNTS = Path("/proc/self/mountinfo")
DATA_DIR, ELASTICMQ_DATA_DIR = Path("/var/lib/cqs"), Path("/data/cqs")
_ANONYMOUS_VOLUME = re.compile(r".*/(buildah-)?volumes/[0-9a-f]{64}(/_data)?")
"""Matches the source of the volume that a container gets for the image's VOLUME. The next container gets another."""
_ELASTICMQ_OPTION = "-Dconfig.file="
_URL_FILE = "cqs-endpoint"
"""In the temporary directory. It tells the health check where the server listens, which its flags may decide."""


def is_isolated(environ: Mapping[str, str]) -> bool:
    """Whether the container has a network of its own: there it sees virtual interfaces only, and no network card."""
    return "KUBERNETES_SERVICE_HOST" not in environ and INTERFACES.is_dir() and not any(INTERFACES.glob("*/device"))


def translate_arguments(arguments: list[str]) -> list[str]:
    """Returns the arguments for `cqs`. ElasticMQ's `-Dconfig.file=FILE` becomes `serve --config FILE`."""
    if arguments and arguments[0].startswith(_ELASTICMQ_OPTION):
        return ["serve", "--config", arguments[0].removeprefix(_ELASTICMQ_OPTION), *arguments[1:]]
    return arguments


def find_mounted_file(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the variable that makes a file at ElasticMQ's path the default of `--config`. A folder counts too, so
    that the server refuses it: Docker mounts one in place of a file that is missing."""
    return {"CQS_CONFIG": str(ELASTICMQ_FILE)} if ELASTICMQ_FILE.exists() and not environ.get("CQS_CONFIG") else {}


def is_kept(folder: Path) -> bool:
    """Whether the folder is on a mount that a new container can have too. Without a table of mounts, every one is."""
    try:
        rows = [line.split() for line in MOUNTS.read_text(errors="replace").splitlines()]
    except OSError:
        return True
    mounts = {Path(row[4].replace("\\040", " ")): (row[3], row[row.index("-") + 1]) for row in rows}
    for place in (folder, *folder.parents[:-1]):  # The root is the container's own.
        if place in mounts:
            source, kind = mounts[place]
            return not (kind == "tmpfs" or _ANONYMOUS_VOLUME.fullmatch(source))
    return False


def choose_data_dir(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the variable that moves the data to a volume at ElasticMQ's path, if only that one outlives the
    container. Data is never left behind: a folder that has been used is used again, and the image's own comes first."""
    if environ.get("CQS_DATA_DIR") != str(DATA_DIR) or _is_used(DATA_DIR):
        return {}
    is_better = is_kept(ELASTICMQ_DATA_DIR) and not is_kept(DATA_DIR) and os.access(ELASTICMQ_DATA_DIR.parent, os.W_OK)
    return {"CQS_DATA_DIR": str(ELASTICMQ_DATA_DIR)} if is_better or _is_used(ELASTICMQ_DATA_DIR) else {}


def _is_used(folder: Path) -> bool:
    return any(folder.glob("messages.db*")) or any(folder.glob("served*"))


def warn_of_loss(folder: Path) -> None:
    """Logs that the messages in this data directory will not survive the container, if that is so."""
    if is_kept(folder):
        return
    hint = f"A new container will not have the messages in {folder}. Mount a named volume there"
    if folder == DATA_DIR and is_kept(ELASTICMQ_DATA_DIR):
        hint += f". To use the one at {ELASTICMQ_DATA_DIR.parent}, let user {os.getuid()} write to it, and move the "
        hint += f"files of {folder} into {ELASTICMQ_DATA_DIR} while the server is stopped"
    line = {"ts": datetime.now(UTC).isoformat(), "level": "warning", "event": "data_not_kept", "hint": f"{hint}."}
    print(json.dumps(line), file=sys.stderr, flush=True)


def prepare_server(arguments: list[str], environ: Mapping[str, str]) -> dict[str, str]:
    """The variables to add for `cqs serve` with these arguments. Notes its URL for the health check, and warns if
    its messages will end with the container."""
    from cqs.cli.commands.options import load_settings
    from cqs.cli.commands.server.serve import command
    from cqs.config.data_dir import resolve_data_dir
    from cqs.errors import ConfigError
    from cqs.server.runtime.sockets import local_url

    try:
        loaded = load_settings(command.make_context("serve", arguments, resilient_parsing=True).params, environ)
    except ConfigError:
        return {}  # the command reports it
    with suppress(OSError):
        Path(tempfile.gettempdir(), _URL_FILE).write_text(local_url(loaded.config.listening))
    storage, backends = loaded.config.storage, loaded.config.backends
    if not (storage.is_in_memory or storage.is_testing or backends.postgres or backends.cassandra):
        warn_of_loss(resolve_data_dir(storage).resolve())
    is_forbidden = loaded.origins["open_to_network"] != "default" and not loaded.config.listening.is_open_to_network
    if loaded.origins["host"] != "default" or is_forbidden or not is_isolated(environ):
        return {}
    is_open = loaded.config.security.auth == "open"
    return {"CQS_HOST": "0.0.0.0,::1"} | ({"CQS_OPEN_TO_NETWORK": "true"} if is_open else {})


def check_health() -> None:
    """Exits with 1 and the reason unless the server is ready or the standby of a pair, which never is. Its certificate
    is for other names than loopback."""
    tls = ssl.create_default_context()
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    try:
        url = Path(tempfile.gettempdir(), _URL_FILE).read_text()
        build_opener(ProxyHandler({}), HTTPSHandler(context=tls)).open(f"{url}/ready", timeout=4).close()
    except OSError as error:
        if not _is_standby(error):
            sys.exit(f"not ready: {error}")


def _is_standby(error: OSError) -> bool:
    if isinstance(error, HTTPError):
        with error, suppress(OSError, ValueError):
            return bool(json.load(error).get("role") == "standby")
    return False


def run_command() -> None:
    from cqs.util.init_process import leave_process_1

    leave_process_1()  # before `prepare_server` imports the server
    os.environ.update(choose_data_dir(os.environ))
    sys.argv[1:] = translate_arguments(sys.argv[1:])
    if sys.argv[1:2] == ["serve"] and Path(sys.argv[0]).name != "cqs":
        os.environ.update(find_mounted_file(os.environ))
        os.environ.update(prepare_server(sys.argv[2:], os.environ))
    from cqs.__main__ import main

    sys.argv[0] = "cqs"
    main()


if __name__ == "__main__":
    if sys.argv[1:] == ["--health-check"]:
        check_health()
    else:
        run_command()
