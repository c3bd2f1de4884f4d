"""Sets up sealing, the encryption of stored messages, when a server starts or becomes the active one of a pair.
Messages are encrypted with data keys, which the store holds encrypted with the master key."""

from cqs.auth.accounts import Accounts
from cqs.coherence.sealing import Sealing
from cqs.config import Config
from cqs.model.features import ENCRYPTED_MESSAGES
from cqs.model.identity import Mode
from cqs.store.backend import Backend


async def open_sealing(config: Config, backend: Backend, accounts: Accounts) -> Sealing | None:
    """Loads the data keys, and returns what encrypts and decrypts messages, or None if this server can't meet an
    encrypted message. In a cluster it always can, since another node may begin to encrypt. Call it after
    `check_data_keys`. Raises UnsupportedOperation, StoreUnavailable, OutcomeUnknown."""
    keys, is_on = accounts.key_ring, config.security.is_encrypt_messages
    is_on_request = not is_on and config.security.auth != Mode.OPEN
    await keys.load()
    if is_on and not keys.has_data_keys:
        await backend.require(ENCRYPTED_MESSAGES)
    if is_on or is_on_request:
        await keys.begin_encrypting(accounts.clock.now_ms(), is_on_request=is_on_request)
    is_needless = backend.is_local and not (keys.has_data_keys or is_on_request)
    return None if is_needless else Sealing(keys, is_on, is_on_request)
