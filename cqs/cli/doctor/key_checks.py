"""Checks who else could read the master key, and that the stored keys are sound."""

import stat
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cqs.auth.key_ring import list_sealing_keys
from cqs.config import Config, Loaded
from cqs.config.data_dir import resolve_data_dir
from cqs.model.identity import Identities
from cqs.server.runtime.backends import find_backend
from cqs.server.runtime.identities import find_cipher, find_master_keys
from cqs.server.runtime.key_watch import find_key_file
from cqs.util.finding import Finding, error, warning
from cqs.util.private_file import is_private

KEY_FILE_BYTES_MAX = 65_536
"""Larger files are not searched for a master key."""


def check_keys(loaded: Loaded[Config], stored: Identities) -> Iterator[Finding]:
    """Yields the problems of keys and encryption that do not keep a server from starting."""
    config, backend = loaded.config, find_backend(loaded.config)
    if config.security.master_key:
        yield from _check_mode(loaded)
    if backend.is_durable and not backend.is_shared and (stored.data_keys or config.security.is_encrypt_messages):
        yield from _check_data_dir(loaded)
    master = find_cipher(config)
    if any(master.is_damaged(*key) for key in list_sealing_keys(stored)):
        to_do = "restore a backup, or subscribe the webhooks that have passwords again"
        yield warning("store", "a key of the server's own secrets is damaged", to_do)


def _check_mode(loaded: Loaded[Config]) -> Iterator[Finding]:
    key_file, origin = loaded.files.get("master_key"), loaded.origins["master_key"]
    if key_file is None and not origin.startswith("file "):
        return
    path = key_file or Path(origin.removeprefix("file "))
    with suppress(OSError):
        if not is_private(path):
            make_finding = error if key_file and path.stat().st_mode & stat.S_IRWXO else warning
            yield make_finding("master_key", f"others may read or change {path}", f"chmod 600 {path}")


def _check_data_dir(loaded: Loaded[Config]) -> Iterator[Finding]:
    folder, in_use = resolve_data_dir(loaded.config.storage), find_key_file(loaded)
    keys = [b64encode(key) for key in find_master_keys(loaded.config)]
    for path in sorted(folder.glob("*")):
        if _holds_any(path, keys) and path.resolve().is_relative_to(folder.resolve()):
            problem = f"{path} holds the key beside the encrypted messages, so whoever gets that disk can read them"
            if in_use and path.resolve() == in_use.resolve():
                yield warning(
                    "master_key", problem, "move the file to another disk, and set master_key_file to its path"
                )
            else:
                yield error("master_key", problem, "move this copy to another disk")


def _holds_any(path: Path, keys: list[bytes]) -> bool:
    with suppress(OSError):
        if path.is_file() and path.stat().st_size <= KEY_FILE_BYTES_MAX:
            content = path.read_bytes()
            return any(key in content for key in keys)
    return False
