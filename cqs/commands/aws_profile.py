"""Finds out whether the user has AWS credentials and a region, without fetching or running anything."""

from __future__ import annotations

import configparser
import os
from collections.abc import Mapping
from contextlib import suppress

_VARIABLES = (
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
)
_PROFILE_KEYS = ("aws_access_key_id", "credential_process", "role_arn", "sso_account_id", "login_session")


def has_credentials(environ: Mapping[str, str]) -> bool:
    """Tells whether the variables or the current profile give an SDK credentials. An instance's role is not seen."""
    return any(map(environ.get, _VARIABLES)) or any(map(read_profile(environ).get, _PROFILE_KEYS))


def read_profile(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the current profile, as far as its two files can be read."""
    name = environ.get("AWS_PROFILE") or environ.get("AWS_DEFAULT_PROFILE") or "default"
    profile: dict[str, str] = {}
    for variable, default in ("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials"):
        parser = configparser.RawConfigParser(strict=False)
        with suppress(configparser.Error, UnicodeError):
            parser.read(os.path.expanduser(environ.get(variable) or f"~/.aws/{default}"), "utf-8-sig")
        for section in parser.sections():
            if section.removeprefix("profile ").strip(" \"'") == name:
                profile |= parser[section]
    return profile
