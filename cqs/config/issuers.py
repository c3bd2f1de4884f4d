"""The entries of the setting oidc_issuers: an issuer's URL or `kubernetes`, and then options such as `ca=FILE`."""

import re
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from cqs.config import values
from cqs.model.trusts import KUBERNETES
from cqs.util.net import parse_address

_OPTIONS = ("keys", "ca", "token")


@dataclass(frozen=True, slots=True)
class IssuerEntry:
    """Names an OpenID Connect issuer, and the files that CQS needs to get its keys. An empty path means none."""

    url: str
    """The claim `iss` of its tokens, or KUBERNETES for the cluster in which the server runs."""
    keys: str = ""
    ca: str = ""
    token: str = ""

    def __str__(self) -> str:
        return " ".join([self.url, *(f"{name}={path}" for name in _OPTIONS if (path := getattr(self, name)))])


def is_local(url: str) -> bool:
    """Returns whether the URL's host is this machine's loopback."""
    host = urlsplit(url).hostname or ""
    return host == "localhost" or ((address := parse_address(host)) is not None and address.is_loopback)


def parse_entry(text: str) -> IssuerEntry:
    """Parses one entry. Raises Unusable, or ValueError."""
    url, *options = re.split(r"\s+(?=\w+=)", text.strip())
    files: dict[str, str] = {}
    for name, _, path in (option.partition("=") for option in options):
        if name not in _OPTIONS or name in files or not path:
            raise values.Unusable("the options are keys=FILE, ca=FILE and token=FILE, each at most once")
        values.with_home(path)
        files[name] = path
    if "keys" in files and (len(files) > 1 or url == KUBERNETES):
        raise values.Unusable("keys= needs the issuer's URL and no other option, since CQS then calls nobody")
    if url != KUBERNETES:
        if not re.fullmatch(r"https?://(?!:)[^\s/?#@;]+(/[^\s?#;]*)?", url) or urlsplit(url).port == 0:
            raise ValueError
        if "/.well-known/" in url:
            raise values.Unusable("give the issuer as its tokens name it, without /.well-known/…")
        if url.startswith("http:") and not (is_local(url) or "keys" in files):
            raise values.Unusable("an issuer needs https, unless it is on loopback or its keys are in a file")
        if url.startswith("http:") and "ca" in files:
            raise values.Unusable("ca= needs an https URL")
    return IssuerEntry(url, **files)


def issuer_list() -> values.Kind:
    """Returns the kind for entries, as a TOML list or separated by commas."""
    texts = values.listed(
        r"[^\0\n]+",
        'issuers such as "kubernetes", "https://id.example.org", "https://id.example.org keys=FILE" or '
        '"https://id.example.org ca=FILE token=FILE"',
    )

    def read(given: object) -> tuple[IssuerEntry, ...]:
        chosen = texts.read(given)
        assert isinstance(chosen, tuple)
        entries = tuple(map(parse_entry, chosen))
        if len({entry.url for entry in entries}) < len(entries):
            raise values.Unusable("it names an issuer twice")
        return entries

    return replace(texts, read=read)
