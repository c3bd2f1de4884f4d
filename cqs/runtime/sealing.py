"""Sets up sealing, the encryption of stored messages, when a server starts or becomes the active one of a pair.
Messages are encrypted with data keys, which the store holds encrypted with the master key."""

from __future__ import annotations

import structlog

from cqs.auth.accounts import Accounts
from cqs.coherence.sealing import Sealing
from cqs.config import Config
from cqs.errors import ConfigError, UnsupportedOperation
from cqs.features import ENCRYPTED_MESSAGES
from cqs.store.backend import Backend

_log = structlog.get_logger("cqs.server")


async def open_sealing(config: Config, backend: Backend, accounts: Accounts) -> Sealing | None:
    """Loads the data keys, and returns what encrypts and decrypts messages, or None if this server can't meet an
    encrypted message. In a cluster it always can, since another node may begin to encrypt. Call it after
    `check_data_keys`. Raises ConfigError, StoreUnavailable, OutcomeUnknown."""
    keys, is_on = accounts.key_ring, config.security.is_encrypt_messages
    await keys.load()
    if is_on:
        if not keys.has_data_keys:
            await require_encryption(backend)
        if not keys.has_data_keys and backend.is_durable:
            _log.warning(
                "encryption_switched_on",
                reason="Messages are encrypted from now on. If the master key is lost, they are gone, in backups too, "
                "and no server starts on this store. Keep a copy of the key in another place.",
            )
        await keys.begin_encrypting(accounts.clock.now_ms())
    return None if not keys.has_data_keys and backend.is_local else Sealing(keys, is_on)


async def require_encryption(backend: Backend) -> None:
    """Prepares the store for encrypted messages with `Backend.require`. Raises ConfigError while a server is alive that
    can't read them."""
    try:
        await backend.require(ENCRYPTED_MESSAGES)
    except UnsupportedOperation as error:
        raise ConfigError(f"encrypt_messages: {error} Upgrade them first.") from error
