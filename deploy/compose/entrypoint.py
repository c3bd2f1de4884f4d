"""The image's entry point, which is the `cqs` command with a default for containers, and its health check.

`docker run -p` forwards to the container's own address, never to its loopback. So a server without a `host` setting
listens on all addresses, but only where that leaves it to `-p` who gets in: not in the host's network, and not in a
Kubernetes pod, which the whole cluster reaches. A `host` that is set needs `open_to_network` as it does everywhere.

The image can take the place of ElasticMQ's: it reads the file that is mounted or named for that server.
"""

from __future__ import annotations

import json
import os
import ssl
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

INTERFACES = Path("/sys/class/net")
ELASTICMQ_FILE = Path("/opt/elasticmq.conf")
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


def prepare_server(arguments: list[str], environ: Mapping[str, str]) -> dict[str, str]:
    """The variables to add for `cqs serve` with these arguments. Notes its URL for the health check."""
    from cqs.commands.options import load_settings
    from cqs.commands.server.serve import command
    from cqs.errors import ConfigError
    from cqs.runtime.sockets import local_url

    try:
        loaded = load_settings(command.make_context("serve", arguments, resilient_parsing=True).params, environ)
    except ConfigError:
        return {}  # the command reports it
    with suppress(OSError):
        Path(tempfile.gettempdir(), _URL_FILE).write_text(local_url(loaded.config.listening))
    is_forbidden = loaded.origins["open_to_network"] != "default" and not loaded.config.listening.is_open_to_network
    if loaded.origins["host"] != "default" or is_forbidden or not is_isolated(environ):
        return {}
    is_open = loaded.config.security.auth == "open"
    return {"CQS_HOST": "0.0.0.0"} | ({"CQS_OPEN_TO_NETWORK": "true"} if is_open else {})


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
    sys.argv[1:] = translate_arguments(sys.argv[1:])
    if sys.argv[1:2] == ["serve"]:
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
