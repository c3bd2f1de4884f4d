"""Finds the flags that have no effect, because they tune a part of the server that is not in use. Files and variables
are not judged: set-ups of several kinds may share them."""

from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase

from cqs.config.settings import Config


def describe_unused_flags(config: Config, origins: Mapping[str, str]) -> list[str]:
    """Returns a warning for each such flag. `origins` are those of `Loaded`."""
    return [
        f"{name}: ({origin}) has no effect {reason}"
        for reason, patterns in _list_unused(config)
        for name, origin in origins.items()
        if origin.startswith("flag ") and any(fnmatchcase(name, pattern) for pattern in patterns.split())
    ]


def _list_unused(config: Config) -> Iterator[tuple[str, str]]:
    """Yields the end of a warning, and the patterns of the settings that it is about."""
    backends, journal = config.backends, config.journaling.journal
    if not backends.postgres:
        yield "without postgres", "postgres_schema pair_lease hold_timeout disk_replicated database_capacity"
    if not backends.cassandra:
        yield "without cassandra", "cassandra_*"
    if not (backends.redis or backends.cassandra):  # A cluster has a stored list of Redis servers.
        yield "without redis", "redis_*"
    if backends.postgres or backends.cassandra or config.storage.is_in_memory:
        yield "without SQLite", "sqlite_writer"
    if config.storage.is_in_memory:
        yield "with in_memory", "accept_data_loss"
    if journal == "off":
        yield "while the journal is off", "journal_dir journal_node journal_file_* journal_max"
    if journal != "sampled":
        yield "unless journal is sampled", "journal_sample"
    if not config.bounds.request_rate:
        yield "without request_rate", "request_burst"
    if not config.monitoring.is_console:
        yield "without the console", "reports_dir audit_url console_oidc_*"
