"""The client for the server that `cqs migrate` empties. It finds its keys and region as AWS's SDKs do.

Keys in the environment need nothing else, nor does a role of a CQS server. Profiles, single sign-on and AWS's roles
come from botocore, which is optional.
"""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from cqs.cli.commands.retrying import RetryingClient
from cqs.client import Keys
from cqs.client.options import has_role_at
from cqs.errors import ConfigError
from cqs.util.extras import format_install_command

_AMAZON = re.compile(r"https://sqs(?:-fips)?\.([a-z0-9-]+)\.(?:[a-z.]*amazonaws\.com|api\.aws)\b")
_ANY_KEYS = Keys("none", "none")
"""Dummy keys for a local server, if the user has none. moto needs a signature to tell which service is called."""


def build_source_client(endpoint: str, profile: str | None, region: str | None) -> RetryingClient:
    """Returns a client for the source, with the keys of the environment or of an AWS profile. Raises ConfigError, as do
    its calls if keys can't be renewed."""
    amazon = _AMAZON.match(endpoint)
    find_keys, profile_region = None, None
    has_keys = bool(os.environ.get("AWS_ACCESS_KEY_ID") and os.environ.get("AWS_SECRET_ACCESS_KEY"))
    has_keys = has_keys or has_role_at(endpoint, os.environ)
    if profile or not has_keys:
        find_keys, profile_region = _ask_botocore(profile, is_needed=bool(amazon or os.environ.get("AWS_PROFILE")))
    return RetryingClient(
        endpoint,
        find_keys=find_keys,
        region=region or (amazon[1] if amazon else os.environ.get("AWS_REGION") or profile_region),
        keys=find_keys() if find_keys else None if has_keys else _ANY_KEYS,
        attempts=1,
        auto_create=False,
        zero_hop=False,
    )


def _ask_botocore(profile: str | None, *, is_needed: bool) -> tuple[Callable[[], Keys] | None, str | None]:
    """Returns a function that returns the current keys, and the region."""
    try:
        from botocore.session import Session
    except ImportError as error:
        if not (profile or is_needed):
            return None, None
        raise ConfigError(
            f"AWS profiles and roles need botocore: run `{format_install_command('aws')}`, or set AWS_ACCESS_KEY_ID "
            "and AWS_SECRET_ACCESS_KEY"
        ) from error
    with _explaining():
        session = Session(profile=profile)
        credentials, region = session.get_credentials(), session.get_config_variable("region")
    if credentials is None:
        if profile or is_needed:
            raise ConfigError("the source's keys: none were found; name a --profile that has some")
        return None, region

    def find_keys() -> Keys:
        with _explaining():
            current = credentials.get_frozen_credentials()
        return Keys(current.access_key, current.secret_key, current.token or "")

    return find_keys, region


@contextmanager
def _explaining() -> Iterator[None]:
    from botocore.exceptions import BotoCoreError, ClientError

    try:
        yield
    except (BotoCoreError, ClientError, OSError, RuntimeError, ValueError) as error:
        raise ConfigError(f"the source's keys: {error}") from error
