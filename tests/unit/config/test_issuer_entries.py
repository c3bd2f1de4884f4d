import pytest

from cqs.config.issuers import IssuerEntry
from cqs.config.load import load
from cqs.config.report import rows
from cqs.errors import ConfigError

URL = "https://id.example.org/realms/shop"
TEXTS = ["kubernetes", f"{URL} ca=/my ca.pem token=/token", "http://build.example.org keys=/keys", "http://[::1]:80/"]


def test_file_flag_and_variable_give_the_same_entries(tmp_path):
    (file := tmp_path / "cqs.toml").write_text(f"oidc_issuers = {TEXTS}")
    text = ", ".join(TEXTS)

    for loaded in (load({}, {}, str(file)), load({"oidc_issuers": text}, {}), load({}, {"CQS_OIDC_ISSUERS": text})):
        assert loaded.config.security.oidc_issuers == (
            IssuerEntry("kubernetes"),
            IssuerEntry(URL, ca="/my ca.pem", token="/token"),
            IssuerEntry("http://build.example.org", keys="/keys"),
            IssuerEntry("http://[::1]:80/"),
        )
        assert [value for setting, value, _ in rows(loaded) if setting.name == "oidc_issuers"] == [",".join(TEXTS)]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        *((text, "expected issuers such as") for text in ("id.example.org", f"{URL} {URL}", f"{URL};ca=/ca", "ca=/ca")),
        *((f"https://{host}", "expected issuers such as") for host in ("me@id", "id:port", "id?a", "[::1", ":443")),
        ("http://id.example.org", "needs https"),
        ("http://127.0.0.1.example.org", "needs https"),
        ("http://localhost ca=/ca", "ca= needs an https URL"),
        (f"{URL}/.well-known/openid-configuration", "without /.well-known"),
        *((f"{URL} {options}", "the options are") for options in ("key=/keys", "ca=", "ca=/a ca=/b")),
        *((text, "no other option") for text in (f"{URL} keys=/keys ca=/ca", "kubernetes keys=/keys")),
        (f"{URL},{URL} ca=/ca", "names an issuer twice"),
    ],
)
def test_bad_entry_is_refused_with_the_reason(text, reason):
    with pytest.raises(ConfigError, match=f"oidc_issuers: .*flag --oidc-issuers.*{reason}"):
        load({"oidc_issuers": text}, {})
