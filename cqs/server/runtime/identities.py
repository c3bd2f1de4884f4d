"""Loads a server's identities (accounts, users and access keys) from the store, and checks its master key.

The master key encrypts three kinds of stored keys: the secrets of access keys, the data keys that encrypt messages, and
the sealing keys that encrypt the server's own secrets, such as webhook passwords.

    open ─► master key ─► keys read, each one decrypted ─► serving, a refresh each second

The master key comes from the configuration, or from a file in the data folder that is created at the first start. A
server in memory makes up a temporary one. All nodes of a cluster must have the same one.
"""

import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import structlog

from cqs.auth.accounts import Accounts
from cqs.auth.credentials import Credentials, find_undecryptable, usable_keys
from cqs.auth.encryption import KEY_BYTES, Cipher, DecryptionFailed, parse_master_keys, read_or_make_master_keys
from cqs.auth.key_ring import NOT_DECRYPTED, KeyRing, is_locked, list_data_keys, list_locked, list_sealing_keys
from cqs.auth.oidc.issuers import Issuers
from cqs.auth.passwords import Passwords
from cqs.config import Config
from cqs.config.data_dir import MASTER_KEY_FILE, resolve_data_dir
from cqs.errors import ConfigError
from cqs.model.identity import Identities
from cqs.server.runtime.backends import build_backend, find_backend
from cqs.store.backend import Backend, MemoryBackend
from cqs.store.identity import IdentityStore, MemoryIdentities
from cqs.util import files
from cqs.util.clock import Clock, SystemClock

_log = structlog.get_logger("cqs.identities")


@dataclass(frozen=True, slots=True)
class AuthServices:
    """Holds what authenticates requests, and what changes users. A process has one of each, so that a change made here
    takes effect here at once."""

    accounts: Accounts
    credentials: Credentials
    key_ring: KeyRing = field(default_factory=KeyRing)
    """Encrypts the server's own secrets. It has no master key if another server, or the next start, could not decrypt
    them."""
    issuers: Issuers = field(default_factory=lambda: Issuers((), SystemClock()))
    """Verifies the tokens with which workloads assume roles."""


async def load_identities(
    config: Config, backend: Backend, clock: Clock, issuers: Issuers | None = None
) -> AuthServices:
    """Loads the identities of the open store. An access key that can't be decrypted stops a start, but no takeover.
    Raises ConfigError, StoreUnavailable."""
    identities = await backend.open_identities()
    stored = await identities.identities()
    check_data_keys(config, stored)
    problem = (find_key_problem if backend.election else check_master_key)(config, stored)
    services = _build_services(config, backend, identities, clock, store_secret=await backend.store.secret())
    await services.credentials.refresh()
    if config.security.auth == "open" and any(user.policy for user in services.credentials.identities.users):
        _log.warning("policies_not_applied", hint='with auth = "open" anybody may do anything; set auth = "signed"')
    if problem:
        _log.warning("access_keys_undecryptable", reason=problem)
    is_common = bool(config.security.master_key) or not backend.is_shared  # Or each server has made up its own.
    may_seal = backend.is_durable and is_common
    key_ring = services.accounts.key_ring if may_seal else KeyRing(identities)
    return replace(services, key_ring=key_ring, issuers=issuers or Issuers(config.security.oidc_issuers, clock))


def build_configured_cipher(config: Config) -> Cipher | None:
    """Builds the cipher of the setting master_key, or returns None if that is not given."""
    return Cipher(_master_keys(config)) if config.security.master_key else None


def find_master_keys(config: Config) -> list[bytes]:
    """Returns the master keys of the settings or of the data folder, or [] if they are missing or unusable. Creates
    none."""
    with suppress(ConfigError):
        if config.security.master_key or os.path.exists(_master_key_file(config)):
            return _master_keys(config)
    return []


def find_cipher(config: Config) -> Cipher:
    """Returns a cipher with the keys of `find_master_keys`. Without any, it decrypts nothing that is stored."""
    return Cipher(find_master_keys(config) or [os.urandom(KEY_BYTES)])


def find_sealing_problem(config: Config, identities: Identities) -> str:
    """Returns why a server can't read its own secrets, or "" if it can. Creates no master key."""
    if not list_locked(list_sealing_keys(identities), find_cipher(config)):
        return ""
    return f"{NOT_DECRYPTED}, or not all of them; those webhooks will wait until they are subscribed again"


def is_decrypted(config: Config, identities: Identities) -> bool:
    """Returns whether the master key of these settings decrypts the data keys, the usable access keys and a sealing
    key, as far as there are any. Creates no master key."""
    cipher = find_cipher(config)
    is_lacking = find_undecryptable(identities, cipher) or is_locked(identities, cipher)
    return not (is_lacking or list_locked(list_data_keys(identities), cipher))


def check_master_key(config: Config, stored: Identities) -> str:
    """Raises ConfigError unless a server can start with these access keys. Returns a problem that does not prevent the
    start, or ""."""
    problem = find_key_problem(config, stored)
    if problem and config.security.auth != "open":
        raise ConfigError(problem)
    return problem


def check_data_keys(config: Config, stored: Identities) -> None:
    """Raises ConfigError if `find_data_key_problem` finds a problem with the encryption of messages."""
    if problem := find_data_key_problem(config, stored):
        raise ConfigError(problem)


def find_data_key_problem(config: Config, stored: Identities) -> str:
    """Returns why a server can't read the store's encrypted messages, or why others can't read those that it would
    write; or "" if all can. Creates nothing. Raises ConfigError if the master key can't be read."""
    backend, is_given = find_backend(config), config.security.master_key
    if backend.is_shared and not is_given and (stored.data_keys or config.security.is_encrypt_messages):
        return f"master_key: not given; for encrypted messages, all servers on {backend.title} need the same one"
    if not stored.data_keys:
        return ""
    if not is_given and not os.path.exists(path := _master_key_file(config)):
        return f"master_key: {path} is missing, and the store's messages are encrypted with it; put it back"
    master = Cipher(_master_keys(config))
    if not (locked := list_locked(list_data_keys(stored), master)):
        return ""
    if damaged := [key.owner for key in locked if master.is_damaged(*key)]:
        return f"the stored {damaged[0]} is damaged, so its messages can't be decrypted; restore an earlier backup"
    return "master_key: it does not decrypt the store's messages; add the master key that encrypted them, after a comma"


def make_sample(config: Config) -> bytes:
    """Encrypts an empty text, by which other servers can check that they have the same master key. Returns b"" if no
    master key is configured, or raises ConfigError if one is needed."""
    is_given = config.security.master_key or config.security.auth != "open"
    return Cipher(_master_keys(config)).encrypt(b"", "") if is_given else b""


def check_sample(config: Config, sample: bytes, server: str) -> None:
    """Raises ConfigError unless this server could read the access keys that the one with this sample creates."""
    if not sample:
        return
    with suppress(DecryptionFailed):
        if config.security.master_key:
            Cipher(_master_keys(config)).decrypt(sample, "")
            return
    raise ConfigError(f"master_key: it is not that of the running server {server}; give both the same one")


async def check_new_secret(backend: Backend, accounts: Accounts) -> None:
    """Checks that a command has the servers' master key. Raises ConfigError if it would encrypt a secret that the
    servers can't decrypt, as far as that can be told; StoreUnavailable."""
    samples = {name: sample for name, sample in (await backend.read_key_samples()).items() if sample}
    to_do = "so nothing was done; give this command the servers' master_key, by --config or --master-key-file"
    if samples and not any(map(accounts.cipher.is_current, samples.values())):
        raise ConfigError(f"master_key: it is not that of the running server {min(samples)}, {to_do}")
    stored = await accounts.identities()
    if stored.data_keys and not samples and not any(accounts.cipher.has_key_of(key.sealed) for key in stored.data_keys):
        raise ConfigError(f"master_key: it does not decrypt the store's messages, {to_do}")
    if (
        (wrong := find_undecryptable(stored, accounts.cipher))
        and len(wrong) == len(usable_keys(stored))
        and not samples
    ):
        raise ConfigError(f"master_key: it does not decrypt {_named(wrong)}, {to_do}; if it is lost, delete the keys")


def find_key_problem(config: Config, identities: Identities) -> str:
    """Returns why a server can't check what these access keys sign, or "" if it can. Creates nothing: a new master key
    would be taken for the one that is missing. Raises ConfigError if the master key can't be read."""
    keys, backend = list(usable_keys(identities)), find_backend(config)
    path = _master_key_file(config) if backend.is_durable else None
    if not keys:
        if path is not None and os.path.exists(path):
            _master_keys(config)
        return ""
    is_set = config.security.master_key or (backend.is_shared and config.security.auth != "open")
    if not is_set and not (path and path.exists()):
        return f"master_key: {path} is missing, which encrypted {_named(keys)}; put it back, or delete the access key"
    wrong = find_undecryptable(identities, Cipher(_master_keys(config)))
    if not wrong:
        return ""
    return (
        f"master_key: it does not decrypt {_named(wrong)}; add the master key that encrypted it, after a comma, or "
        "delete the access key"
    )


def _named(key_ids: list[str]) -> str:
    return f"access key {', '.join(key_ids[:3])}{' and others' if len(key_ids) > 3 else ''}"


def build_empty_credentials(clock: Clock) -> Credentials:
    """Builds credentials without any key, for a server that refuses every call before it looks at a signature."""
    return Credentials(MemoryIdentities(), Cipher([os.urandom(KEY_BYTES)]), clock)


def copy_accounts(config: Config, stored: Identities, clock: Clock) -> Accounts:
    """Builds accounts on a copy in memory, to try changes on. Creates no master key, and does without one that is
    unusable."""
    keys = find_master_keys(config) or [os.urandom(KEY_BYTES)]
    return _build_services(config, MemoryBackend(config, clock), MemoryIdentities(stored), clock, keys).accounts


@asynccontextmanager
async def open_accounts(config: Config, clock: Clock) -> AsyncIterator[Accounts]:
    """Opens the accounts for a command: of a data folder while no server uses it, of a shared store at any time. Raises
    ConfigError, CannotStart, DataInUse, StoreUnavailable."""
    if config.storage.is_in_memory:
        raise ConfigError(
            "in_memory: a server in memory has no data to open; give --endpoint, or declare its users in users_file"
        )
    backend = build_backend(config, clock)
    async with backend.borrow_identities() as identities:
        keys = []
        if _lacks_own_file(config, backend) and (await identities.identities()).data_keys:
            keys = [os.urandom(KEY_BYTES)]  # A new file would be taken for the one that encrypted the messages.
        yield _build_services(config, backend, identities, clock, keys).accounts


def _lacks_own_file(config: Config, backend: Backend) -> bool:
    return not (config.security.master_key or backend.is_shared or os.path.exists(_master_key_file(config)))


def _build_services(
    config: Config,
    backend: Backend,
    identities: IdentityStore,
    clock: Clock,
    master_keys: Sequence[bytes] = (),
    store_secret: bytes = b"",
) -> AuthServices:
    cipher = Cipher(master_keys or _master_keys(config))
    credentials = Credentials(identities, cipher, clock, store_secret=store_secret)
    home, issuers = config.behaviour.account, [one.url for one in config.security.oidc_issuers]
    accounts = Accounts(identities, cipher, Passwords(), clock, credentials, home, backend.require, issuers)
    return AuthServices(accounts, credentials)


def _master_keys(config: Config) -> list[bytes]:
    if config.security.master_key:
        return parse_master_keys(config.security.master_key)
    backend = find_backend(config)
    if not backend.is_durable:
        return [os.urandom(KEY_BYTES)]
    if backend.is_shared:
        if config.security.auth != "open":
            raise ConfigError(
                f"master_key: not given; with {backend.title} every node needs the same one, made by "
                "`openssl rand -base64 32`"
            )
        files.make(resolve_data_dir(config.storage), 0o700)
    return read_or_make_master_keys(_master_key_file(config))


def _master_key_file(config: Config) -> Path:
    return resolve_data_dir(config.storage) / MASTER_KEY_FILE
