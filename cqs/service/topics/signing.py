"""The RSA key that signs notifications, and its self-signed certificate.

It is created at its first use and kept in the store, so any node serves the certificate for any message, however old.
"""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from cqs.store.interface import TopicCatalog
from cqs.topic import Topic

PATH = "/_aws/sns"
"""Below it the server has the certificate."""
KEY_BITS = 2_048
_SIGNED = ("Message", "MessageId", "Subject", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type")
_CERTIFICATE = "-----BEGIN CERTIFICATE-----"


class SigningKey:
    """`cryptography`'s RSA and X.509 are imported late: most servers never sign, and they take a while to load."""

    def __init__(self, pem: str) -> None:
        """`pem`: the private key, then the certificate."""
        from cryptography import x509
        from cryptography.hazmat.primitives import hashes, serialization
        from cryptography.hazmat.primitives.asymmetric import padding, rsa

        key = serialization.load_pem_private_key(pem.encode(), None)
        assert isinstance(key, rsa.RSAPrivateKey)
        self._key, self._padding = key, padding.PKCS1v15()
        self._hashes = {"1": hashes.SHA1(), "2": hashes.SHA256()}
        self.certificate = pem[pem.index(_CERTIFICATE) :]
        fingerprint = x509.load_pem_x509_certificate(self.certificate.encode()).fingerprint(hashes.SHA256())
        self.path = f"{PATH}/SimpleNotificationService-{fingerprint.hex()[:32]}.pem"

    async def sign(self, texts: Sequence[str], version: str) -> list[str]:
        """Their signatures in base64, computed off the event loop. `version` is a topic's SignatureVersion."""

        def sign_all() -> list[str]:
            signatures = (self._key.sign(text.encode(), self._padding, self._hashes[version]) for text in texts)
            return [b64encode(signature).decode() for signature in signatures]

        return await asyncio.to_thread(sign_all)


class SigningKeys:
    """Loads the key once. Methods raise StoreUnavailable, OutcomeUnknown. Belongs to one event loop."""

    def __init__(self, store: TopicCatalog) -> None:
        self._store = store
        self._key: SigningKey | None = None
        self._lock = asyncio.Lock()

    async def find(self) -> SigningKey | None:
        """None if no node has needed it yet."""
        if self._key is None and (pem := await self._store.keep_signing_key("")):
            self._key = await asyncio.to_thread(SigningKey, pem)
        return self._key

    async def sign(self, topic: Topic, messages: Sequence[Mapping[str, str]], base_url: str) -> list[dict[str, str]]:
        """For the members of each message, those that sign it. The certificate's URL begins with `base_url`."""
        key, version = await self.find_or_create(), topic.attributes.get("SignatureVersion", "1")
        texts = ["".join(f"{name}\n{one[name]}\n" for name in _SIGNED if name in one) for one in messages]
        return [
            {"SignatureVersion": version, "Signature": signature, "SigningCertURL": base_url + key.path}
            for signature in await key.sign(texts, version)
        ]

    async def find_or_create(self) -> SigningKey:
        async with self._lock:
            key = await self.find()
            if key is None:
                pem = await self._store.keep_signing_key(await asyncio.to_thread(_generate))
                key = self._key = await asyncio.to_thread(SigningKey, pem)
            return key


def _generate() -> str:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import rsa
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    key = rsa.generate_private_key(65_537, KEY_BITS)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "sns.amazonaws.com")])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime(2020, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC))  # RFC 5280: it does not expire.
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return (private + certificate.public_bytes(Encoding.PEM)).decode()
