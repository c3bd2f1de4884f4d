"""Signs SNS notifications with an RSA key, and provides the key's self-signed certificate.

The key is created at its first use and kept in the store, so any node serves the certificate for any message, however
old. The store has the private key, sealed (encrypted) if possible, and then its certificate. A node that can't decrypt
it appends another such entry, so that publishing goes on and earlier signatures can still be checked.

With `signing_cert_base_url` the server stands in for SNS's host, for validators that accept no other. These also demand
SNS's path, and the name that its certificate has in their region. So that path serves a second certificate of the key.

JavaScript's sns-payload-validator needs that setting and a `requestAgent` that connects here. Its sns-validator 0.3.5
rejects every UnsubscribeConfirmation, since it leaves out the signed Token.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from itertools import batched
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import structlog

from cqs.auth.key_ring import KeyRing
from cqs.errors import StoreUnavailable
from cqs.model.topic import Topic
from cqs.store.interface import TopicCatalog

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey

PATH = "/_aws/sns"
"""The URL path below which the server offers the certificate."""
FILE_NAME = "SimpleNotificationService-{}.pem"
_COMMON_NAME = "sns.amazonaws.com"
KEY_BITS = 2_048
_SIGNED = ("Message", "MessageId", "Subject", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type")
_CERTIFICATE = "-----BEGIN CERTIFICATE-----"
_ENTRY = re.compile(rf"(?P<private>.+?)(?P<certificate>{_CERTIFICATE}.+?-----END CERTIFICATE-----\n)", re.DOTALL)
_SEALED, _OWNER = "sealed ", "signing key"
TRIES_MAX = 10
SHARE_MAX = 5
"""The most texts that one thread signs, so that a group of publishes uses several cores."""
_log = structlog.get_logger("cqs.topics")


class SigningKey:
    """Signs notifications with one RSA key, and holds its certificate. `cryptography`'s RSA and X.509 are imported
    late: most servers never sign, and they take a while to load."""

    def __init__(self, pem: str) -> None:
        """Loads `pem`, which has the private key and then the certificate."""
        from cryptography.hazmat.primitives import hashes, serialization
        from cryptography.hazmat.primitives.asymmetric import padding, rsa

        key = serialization.load_pem_private_key(pem.encode(), None)
        assert isinstance(key, rsa.RSAPrivateKey)
        self._key, self._padding = key, padding.PKCS1v15()
        self._hashes = {"1": hashes.SHA1(), "2": hashes.SHA256()}
        self.certificate = pem[pem.index(_CERTIFICATE) :]
        self.file_name = _name_file(self.certificate)
        self._stand_ins: dict[tuple[str, str], str] = {}

    def certify_as(self, base_url: str, other: str = "") -> str:
        """Returns a certificate with the names that SNS's may have at this URL. It is the same on every node. If
        `other` is the certificate of another key, that key is certified instead."""
        from cryptography import x509
        from cryptography.hazmat.primitives.asymmetric import rsa

        if (base_url, other) not in self._stand_ins:
            public = x509.load_pem_x509_certificate((other or self.certificate).encode()).public_key()
            assert isinstance(public, rsa.RSAPublicKey)
            names = _list_names(urlsplit(base_url).hostname or "")
            self._stand_ins[base_url, other] = _certify(self._key, public, names)
        return self._stand_ins[base_url, other]

    async def sign(self, texts: Sequence[str], version: str) -> list[str]:
        """Returns the texts' signatures in base64, computed off the event loop. `version` is a topic's
        SignatureVersion."""

        def sign_all(share: Sequence[str]) -> list[str]:
            signatures = [self._key.sign(text.encode(), self._padding, self._hashes[version]) for text in share]
            return [b64encode(signature).decode() for signature in signatures]

        loop = asyncio.get_running_loop()
        jobs = [loop.run_in_executor(None, sign_all, share) for share in batched(texts, SHARE_MAX, strict=False)]
        return [signature for job in jobs for signature in await job]


class SigningKeys:
    """Signs notifications with the key that all nodes share, which it loads or creates once. Methods raise
    StoreUnavailable, OutcomeUnknown. Belongs to one event loop."""

    def __init__(self, store: TopicCatalog, key_ring: KeyRing) -> None:
        self._store, self._key_ring = store, key_ring
        self._key: SigningKey | None = None
        self._lock = asyncio.Lock()

    async def find(self) -> SigningKey | None:
        """Returns the signing key, or None if no node has needed it yet, or it can't be decrypted."""
        if self._key is None:
            await self._load(await self._store.keep_signing_key(""))
        return self._key

    async def sign(
        self, topic: Topic, messages: Sequence[Mapping[str, str]], base_url: str, stand_in_url: str = ""
    ) -> list[dict[str, str]]:
        """Signs each message, and returns the members that its envelope gains. The certificate is at the root of
        `stand_in_url`, or without one below the server's `base_url`."""
        key, version = self._key or await self.find_or_create(), topic.attributes.get("SignatureVersion", "1")
        texts = ["".join([f"{name}\n{one[name]}\n" for name in _SIGNED if name in one]) for one in messages]
        url = f"{stand_in_url or base_url + PATH}/{key.file_name}"
        return [
            {"SignatureVersion": version, "Signature": signature, "SigningCertURL": url}
            for signature in await key.sign(texts, version)
        ]

    async def find_or_create(self) -> SigningKey:
        async with self._lock:
            created = ""
            for _ in range(TRIES_MAX):
                if self._key is not None:
                    return self._key
                stored = await self._store.keep_signing_key("")
                if await self._load(stored):
                    continue
                created = created or await self._seal(await asyncio.to_thread(_generate))
                if not stored:
                    await self._load(await self._store.keep_signing_key(created))
                elif await self._store.replace_signing_key(stored, stored + created):
                    _log.warning("signing_key_replaced", reason="the master key does not decrypt the stored one")
                    await self._load(created)
        raise StoreUnavailable("The key that signs notifications is being changed by other nodes. Try again.")

    async def find_certificate(self, file_name: str, stand_in_url: str | None = None) -> str | None:
        """Returns the certificate with this file name, of any key that has signed, or None. With `stand_in_url`, it is
        one of `SigningKey.certify_as`."""
        key = await self.find()
        if key is not None and key.file_name == file_name:
            return key.certificate if stand_in_url is None else key.certify_as(stand_in_url)
        for entry in _ENTRY.finditer(await self._store.keep_signing_key("")):
            if _name_file(certificate := entry["certificate"]) == file_name:
                if stand_in_url is None:
                    return certificate
                return (await self.find_or_create()).certify_as(stand_in_url, certificate)
        return None

    async def seal_stored(self) -> bool:
        """Seals the stored keys that are in the clear. Returns whether that is done, or there is no master key."""
        stored = await self._store.keep_signing_key("") if self._key_ring.master else ""
        sealed = "".join([await self._seal(entry[0]) for entry in _ENTRY.finditer(stored)])
        is_stored = sealed in (stored, "") or await self._store.replace_signing_key(stored, sealed)
        return is_stored and "PRIVATE KEY" not in sealed

    async def _load(self, stored: str) -> bool:
        """Takes the first key that can be read, if any."""
        for entry in _ENTRY.finditer(stored):
            private, certificate = entry["private"], entry["certificate"]
            if private.startswith(_SEALED):
                private = await self._key_ring.unseal(b64decode(private.removeprefix(_SEALED)), _OWNER) or ""
            if private:
                self._key = await asyncio.to_thread(SigningKey, private + certificate)
                return True
        return False

    async def _seal(self, entry: str) -> str:
        """Returns the entry with its private key encrypted, or unchanged if it is sealed already or can't be."""
        private, mark, rest = entry.partition(_CERTIFICATE)
        if private.startswith(_SEALED):
            return entry
        sealed = await self._key_ring.seal(private, _OWNER)
        return f"{_SEALED}{b64encode(sealed).decode()}\n{mark}{rest}" if sealed else entry


def _name_file(certificate: str) -> str:
    return FILE_NAME.format(sha256(ssl.PEM_cert_to_DER_cert(certificate)).hexdigest()[:32])


def _list_names(host: str) -> list[str]:
    """Returns the DNS names for a certificate that stands in for SNS's. Java's validators expect one of these,
    depending on the region of the host `sns.REGION.DOMAIN`."""
    names = [_COMMON_NAME, "sns-us-gov-west-1.amazonaws.com"]
    if host.startswith("sns.") and host.isascii():
        place = host.removeprefix("sns.")
        names += [host, f"sns-signing.{place}", f"sns-{place}"]
    return names


def _generate() -> str:
    from cryptography.hazmat.primitives.asymmetric import rsa
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    key = rsa.generate_private_key(65_537, KEY_BITS)
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    return private + _certify(key, key.public_key(), [_COMMON_NAME])


def _certify(key: RSAPrivateKey, public: RSAPublicKey, names: Sequence[str]) -> str:
    """Returns a certificate for `public`, signed by `key`. Equal arguments give the same one."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.serialization import Encoding

    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, _COMMON_NAME)])
    serial = sha256(f"{public.public_numbers().n} {names}".encode()).digest()[:16]
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=False)
        .public_key(public)
        .serial_number(int.from_bytes(serial))
        .not_valid_before(datetime(2020, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC))  # RFC 5280: it does not expire.
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(Encoding.PEM).decode()
