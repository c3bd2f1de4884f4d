"""The settings of the console's sign-in through an OpenID Connect provider: their values, and how they fit together."""

import re
from dataclasses import replace
from typing import NamedTuple

from cqs.config import values
from cqs.config.issuers import parse_entry
from cqs.model.identity import Role

_GRANT = re.compile(rf"/?(\S.*?)\s*=\s*({'|'.join(Role)})(?:@([0-9]{{12}}))?")
GRANTS = replace(
    values.listed(
        _GRANT.pattern,
        'entries such as "admins=administrator", "staff=read_only" or "shop=operator@111122223333"',
    ),
    brief="list of GROUP=ROLE or GROUP=ROLE@ACCOUNT",
)


def _read_issuer(given: object) -> str:
    if not isinstance(given, str):
        raise ValueError
    if given and ((entry := parse_entry(given)).keys or entry.token or "://" not in entry.url):
        raise values.Unusable("give the provider's URL, and no option but ca=FILE")
    return given


ISSUER = values.Kind("URL", 'an issuer such as "https://id.example.org/realms/staff"', _read_issuer)


class Grant(NamedTuple):
    """Gives the members of one of the provider's groups a role in an account. `group` has no leading slash."""

    group: str
    role: Role
    account: str


def read_grants(entries: tuple[str, ...], home: str) -> list[Grant]:
    """Returns the grants of `console_oidc_roles`, the one that takes precedence first: by role, then those of the
    server's own account `home`, then as listed."""
    matches = filter(None, map(_GRANT.fullmatch, entries))
    grants = [Grant(match[1], Role(match[2]), match[3] or home) for match in matches]
    return sorted(grants, key=lambda grant: (list(Role).index(grant.role), grant.account != home))
