"""Every supported Python accepts the same certificates."""

import ssl
from contextlib import suppress
from pathlib import Path

import pytest

from cqs.util.tls import build_client_context
from tests.support.needs import needs
from tests.support.tls import issue


def shake_hands(authority, certificate, host):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = build_client_context(authority).wrap_bio(down, up, server_hostname=host)
    for side in client, context.wrap_bio(up, down, server_side=True):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    return client.getpeercert()["subjectAltName"]


@needs("openssl")
@pytest.mark.parametrize("is_root", [True, False], ids=["root", "intermediate"])
def test_a_plain_authority_is_trusted_for_what_it_signed(tmp_path, is_root):
    authority = issue(tmp_path / "ca", None if is_root else issue(tmp_path / "root"))
    certificate = issue(tmp_path / "server", authority, "cache.test")

    assert shake_hands(authority, certificate, "cache.test") == (("DNS", "cache.test"),)
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        shake_hands(authority, certificate, "other.test")
    with pytest.raises(ssl.SSLCertVerificationError, match="issuer"):
        shake_hands(issue(tmp_path / "other"), certificate, "cache.test")


def test_no_other_module_takes_the_defaults_of_its_python():
    root = Path(__file__).parents[3]
    files = [file for package in ("cqs", "admin", "spark_jobs") for file in (root / package).rglob("*.py")]

    assert [file for file in files if "create_default_context" in file.read_text()] == [root / "cqs/util/tls.py"]
