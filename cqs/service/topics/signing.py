"""The RSA key that signs notifications, and its self-signed certificate.

It is created at its first use and kept in the store, so any node serves the certificate for any message, however old.

With `signing_cert_base_url` the server stands in for SNS's host, for validators that accept no other. These also demand
SNS's path, and the name that its certificate has in their region. So that path serves a second certificate of the key.
"""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from cqs.store.interface import TopicCatalog
from cqs.topic import Topic

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey

PATH = "/_aws/sns"
"""Below it the server has the certificate."""
FILE_NAME = "SimpleNotificationService-{}.pem"
_COMMON_NAME = "sns.amazonaws.com"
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
        self.file_name = FILE_NAME.format(fingerprint.hex()[:32])
        self._stand_ins: dict[str, str] = {}

    def certify_as(self, base_url: str) -> str:
        """A certificate with the names that SNS's may have at this URL. It is the same on every node."""
        if base_url not in self._stand_ins:
            self._stand_ins[base_url] = _certify(self._key, _list_names(urlsplit(base_url).hostname or ""))
        return self._stand_ins[base_url]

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

    async def sign(
        self, topic: Topic, messages: Sequence[Mapping[str, str]], base_url: str, stand_in_url: str = ""
    ) -> list[dict[str, str]]:
        """For the members of each message, those that sign it. The certificate is at the root of `stand_in_url`, or
        without one below the server's `base_url`."""
        key, version = await self.find_or_create(), topic.attributes.get("SignatureVersion", "1")
        texts = ["".join(f"{name}\n{one[name]}\n" for name in _SIGNED if name in one) for one in messages]
        url = f"{stand_in_url or base_url + PATH}/{key.file_name}"
        return [
            {"SignatureVersion": version, "Signature": signature, "SigningCertURL": url}
            for signature in await key.sign(texts, version)
        ]

    async def find_or_create(self) -> SigningKey:
        async with self._lock:
            key = await self.find()
            if key is None:
                pem = await self._store.keep_signing_key(await asyncio.to_thread(_generate))
                key = self._key = await asyncio.to_thread(SigningKey, pem)
            return key


def _list_names(host: str) -> list[str]:
    """Java's validators expect one of these, depending on the region of the host `sns.REGION.DOMAIN`."""
    names = [_COMMON_NAME, "sns-us-gov-west-1.amazonaws.com"]
    if host.startswith("sns.") and host.isascii():
        place = host.removeprefix("sns.")
        names += [host, f"sns-signing.{place}", f"sns-{place}"]
    return names


def _generate() -> str:
    from cryptography.hazmat.primitives.asymmetric import rsa
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    key = rsa.generate_private_key(65_537, KEY_BITS)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode() + _certify(key, [_COMMON_NAME])


def _certify(key: RSAPrivateKey, names: Sequence[str]) -> str:
    """Self-signed, and determined by its arguments."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.serialization import Encoding

    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, _COMMON_NAME)])
    serial = sha256(f"{key.public_key().public_numbers().n} {names}".encode()).digest()[:16]
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=False)
        .public_key(key.public_key())
        .serial_number(int.from_bytes(serial))
        .not_valid_before(datetime(2020, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC))  # RFC 5280: it does not expire.
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(Encoding.PEM).decode()
