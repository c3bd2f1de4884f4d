"""Checks the signature of a notification."""

from base64 import b64decode
from urllib.request import urlopen

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15


def verify(members):
    """As the developer guide says."""
    names = sorted(members.keys() - {"Signature", "SignatureVersion", "SigningCertURL", "UnsubscribeURL"})
    with urlopen(members["SigningCertURL"]) as answer:
        key = x509.load_pem_x509_certificate(answer.read()).public_key()
    text = "".join(f"{name}\n{members[name]}\n" for name in names)
    key.verify(b64decode(members["Signature"]), text.encode(), PKCS1v15(), hashes.SHA1())
