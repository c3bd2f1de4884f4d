"""Resolves settings: flags take precedence over `CQS_*` environment variables, these over the file, and the file over
the defaults.

Every mistake is a one-line ConfigError with the key, its origin, and what is expected or the nearest existing key. A
secret may also be read from a file (`CQS_X_FILE`, `--x-file`, `x_file`), so that it appears in no process list.
"""

import difflib
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

from cqs.config import stray, testing, values
from cqs.config.file import read_file
from cqs.config.queues import DeclaredQueue, read_queues
from cqs.config.schema import Schema, Setting, sections
from cqs.config.settings import Config, settings
from cqs.config.topics import DeclaredTopic, read_topics
from cqs.errors import ConfigError, UnreadableText
from cqs.model.options.tag_names import describe_unused_tags
from cqs.util.files import read_change_time
from cqs.util.text import read_text

_PREFIX = "CQS_"
_FILE_VARIABLE = "CQS_CONFIG"
_NO_SETTINGS = (_FILE_VARIABLE, "CQS_ENDPOINT", "CQS_ZERO_HOP")
_UPLOADED_FILE_AGE_MS = 30_000
_FILE = values.path("file", "the path of a file")
_KUBERNETES = re.compile(r"CQS_(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?)")
_KUBERNETES_PORT = re.compile(r"(tcp|udp|sctp)://\S+")
"""These two patterns match the variables that Kubernetes sets for a Service named `cqs` or `cqs-…`, such as
CQS_SERVICE_HOST and CQS_PORT=tcp://…. They are not settings, and are skipped."""


class Given(NamedTuple):
    """Holds a setting's value as written, and the flag, variable or file that it came from."""

    value: object
    origin: str
    file: Path | None = None


@dataclass(frozen=True, slots=True)
class Loaded[S: Schema]:
    """Holds the settings, the origin of each (by name), the declared queues and topics, and warnings about values that
    were ignored or may be mistakes."""

    config: S
    origins: dict[str, str]
    queues: tuple[DeclaredQueue, ...]
    warnings: tuple[str, ...] = ()
    topics: tuple[DeclaredTopic, ...] = ()
    files: dict[str, Path] = field(default_factory=dict)
    """The regular files from which secrets were read, by the setting's name."""
    changed_ms: int = 0
    """When the configuration file last changed on this machine, or 0 without a file."""


def load(flags: Mapping[str, object], environ: Mapping[str, str], file: str | None = None) -> Loaded[Config]:
    """Resolves a server's settings, and its declared queues and topics. `flags` has the command line's values by
    setting name, where None means not given. Raises ConfigError."""
    loaded = load_schema(Config, flags, environ, file)
    if loaded.config.journaling.journal_url and loaded.origins["journal_file_age"] == "default":
        journaling = replace(loaded.config.journaling, journal_file_age_ms=_UPLOADED_FILE_AGE_MS)
        loaded = replace(loaded, config=replace(loaded.config, journaling=journaling))
    _check_sign_in(loaded)
    behaviour = loaded.config.behaviour
    in_file = {queue.name for queue in loaded.queues if queue.account == behaviour.account}
    names = [name for name in dict.fromkeys(behaviour.queues) if name not in in_file]
    listed = [DeclaredQueue(name, loaded.origins["queues"], behaviour.account, is_in_file=False) for name in names]
    warnings = (*loaded.warnings, *describe_unused_flags(loaded.config, loaded.origins))
    return replace(loaded, queues=(*listed, *loaded.queues), warnings=warnings)


def load_schema[S: Schema](
    schema: type[S], flags: Mapping[str, object], environ: Mapping[str, str], file: str | None = None
) -> Loaded[S]:
    """Resolves settings as `load` does, for any schema of sections."""
    known = {setting.name: setting for setting in settings(schema)}
    environ = {name.strip("\ufeff "): value for name, value in environ.items()}  # a .env file's byte order mark
    warnings: list[str] = []
    path = _clean("config", file or environ.get(_FILE_VARIABLE, ""), _FILE, warnings)
    outside = _from_environment(environ, known, warnings) | _from_flags(flags, known, warnings)
    asked: set[str] = set()

    def get_setting(name: str) -> object:
        asked.add(name)
        return _read(known[name], outside[name]) if name in outside else known[name].default

    # The time is read before the file, or a file that is replaced now would pass for newer.
    changed_ms = read_change_time(Path(os.path.expanduser(path))) if path else 0
    table, deviations = read_file(path, environ, get_setting) if path else ({}, [])
    warnings += [f"config: file {path}: {text}" for text in deviations]
    queue_tables, topic_tables = table.pop("queue", []), table.pop("topic", [])
    given = _from_file(table, known, f"file {path}") | outside
    if "template_parameters" in given.keys() - asked and given["template_parameters"].value:
        warnings.append("template_parameters: ignored, because config names no CloudFormation template")
    if "testing" in given and _read(known["testing"], given["testing"]):
        _check_testing(given, known)
        given = {name: Given(value, given["testing"].origin) for name, value in testing.IMPLIED.items()} | given
    origins = {name: given[name].origin if name in given else "default" for name in known}
    parts: dict[str, dict[str, Any]] = {section: {} for section, _ in sections(schema)}
    chosen: dict[str, Any] = {}
    for setting in known.values():
        value = _read(setting, given[setting.name]) if setting.name in given else setting.default
        chosen[setting.name] = parts[setting.section][setting.field] = value
    warnings += [
        f'{name}: {one.value} ({one.origin}) means {one.value} bytes; add a unit, as in "{one.value}MB"'
        for name, one in given.items()
        if _lacks_unit(known[name], one.value)
    ]
    if chosen.get("retry_dedup") == "on" and chosen["strict"]:
        warnings.append("retry_dedup: ignored, because strict turns it off")
    built = {section: section_class(**parts[section]) for section, section_class in sections(schema)}
    account = chosen.get("account", "")
    queues = read_queues(queue_tables, f"file {path}", account, frozenset(known))
    topics = read_topics(topic_tables, f"file {path}", account, frozenset(known))
    for queue in queues:
        unused = describe_unused_tags(queue.name, queue.tags, is_strict=chosen.get("strict", False))
        warnings += [f"config: file {path}: queue {queue.name}: {text}" for text in unused]
    files = {name: one.file for name, one in given.items() if one.file}
    return Loaded(schema(**built), origins, queues, tuple(warnings), topics, files, changed_ms)


def _check_sign_in(loaded: Loaded[Config]) -> None:
    """Raises ConfigError if the console's provider is named only in part."""
    section = loaded.config.sign_in
    needed = "console_oidc_issuer", "console_oidc_client_id", "console_oidc_roles"
    missing = [name for name in needed if not getattr(section, name)]
    if missing and section != type(section)():
        raise ConfigError(f"{missing[0]}: not set, but other console_oidc settings are; set {', '.join(missing)} too")


def _check_testing(given: Mapping[str, Given], known: Mapping[str, Setting]) -> None:
    """Raises ConfigError for a setting that conflicts with `testing`, such as a store. CQS_DATA_DIR is allowed, since
    the Docker image always sets it."""
    for name, one in given.items():
        if name in testing.REQUIRED:
            is_conflict = _read(known[name], one) != known[name].kind.read(testing.REQUIRED[name])
        else:
            is_conflict = name == "postgres" or (name == "data_dir" and not one.origin.startswith("environment"))
        if is_conflict:
            raise ConfigError(
                f"{name}: ({one.origin}) can't be used with testing ({given['testing'].origin}), which runs one "
                "process in memory; leave out one of them"
            )


def _read(setting: Setting, given: Given) -> object:
    try:
        return setting.kind.read(given.value)
    except values.Unusable as error:
        raise ConfigError(f"{setting.name}: {given.value!r} ({given.origin}) can't be used; {error}") from None
    except ValueError, TypeError:
        shown = "that value" if setting.kind.is_secret else f"{given.value!r}"
        cause = ", in quotes" if _lacks_quotes(setting, given.value) else ""
        raise ConfigError(
            f"{setting.name}: {shown} ({given.origin}) can't be used; expected {setting.kind.expects}{cause}"
        ) from None


def _lacks_unit(setting: Setting, value: object) -> bool:
    """Tells whether a valid size without a unit is under a thousandth of the default, and so hardly meant as bytes."""
    text, default = str(value).strip(), setting.default
    is_bare = setting.kind.name == "size" and text.isdigit()
    return is_bare and isinstance(default, int) and 0 < int(text) < default // 1_000


def _lacks_quotes(setting: Setting, value: object) -> bool:
    """Returns whether a number that the setting refuses would be right as text."""
    try:
        return type(value) in (int, float) and setting.kind.read(str(value)) is not None
    except ValueError:
        return False


def _clean(subject: str, text: str, kind: values.Kind, warnings: list[str]) -> str:
    """Returns the text of a flag or variable without its stray characters; adds to `warnings` if they stay."""
    try:
        cleaned, warning = stray.clean(text, kind)
    except ValueError as error:
        raise ConfigError(f"{subject}: {error}") from error
    if warning:
        warnings.append(f"{subject}: {warning}")
    return cleaned


def _from_file(table: Mapping[str, object], known: Mapping[str, Setting], origin: str) -> dict[str, Given]:
    found: dict[str, Given] = {}
    for key, value in table.items():
        name, is_file = _name(key.replace("-", "_"), known)
        if name in (None, "queues") and _is_table(value):
            raise _unknown_table(key, origin)
        if name is None:
            raise _unknown(key, origin, key.replace("-", "_"), sorted(known))
        _add(found, name, _given(str(value) if is_file else value, origin, name, is_file))
    return found


def _from_environment(
    environ: Mapping[str, str], known: Mapping[str, Setting], warnings: list[str]
) -> dict[str, Given]:
    found: dict[str, Given] = {}
    for variable in sorted(key for key in environ if key.startswith(_PREFIX) and key not in _NO_SETTINGS):
        if _is_of_kubernetes(variable, environ[variable]):
            continue
        origin = f"environment {variable}"
        name, is_file = _name(variable.removeprefix(_PREFIX).lower(), known)
        if name is None:
            names = [setting.variable for setting in known.values()]
            raise _unknown(variable, "environment", variable, names)
        value = _clean(variable, environ[variable], _FILE if is_file else known[name].kind, warnings)
        _add(found, name, _given(value, origin, name, is_file))
    return found


def _is_of_kubernetes(variable: str, value: str) -> bool:
    is_port = variable.endswith("_PORT") and _KUBERNETES_PORT.fullmatch(value) is not None
    return is_port or _KUBERNETES.fullmatch(variable) is not None


def _from_flags(flags: Mapping[str, object], known: Mapping[str, Setting], warnings: list[str]) -> dict[str, Given]:
    found: dict[str, Given] = {}
    for key, value in flags.items():
        if value is None:
            continue
        name, is_file = _name(key, known)
        assert name is not None, f"flag {key} is no setting"
        flag = f"{known[name].flag}{'-file' if is_file else ''}"
        if isinstance(value, str):
            value = _clean(flag, value, _FILE if is_file else known[name].kind, warnings)
        _add(found, name, _given(value, f"flag {flag}", name, is_file))
    return found


def _add(found: dict[str, Given], name: str, given: Given) -> None:
    """Records a setting's value. Raises ConfigError for a second value of the same source: as itself and as a file, or
    in two spellings."""
    if name in found:
        origins = dict.fromkeys((found[name].origin, given.origin))
        raise ConfigError(f"{name}: given twice ({' and '.join(origins)}); write it once")
    found[name] = given


def _name(key: str, known: Mapping[str, Setting]) -> tuple[str | None, bool]:
    """Returns the setting that a key refers to, and whether the key names a file with the value."""
    if key in known:
        return key, False
    name = key.removesuffix("_file")
    return (name, True) if name != key and name in known and known[name].kind.is_secret else (None, False)


def _given(value: object, origin: str, name: str, is_file: bool) -> Given:
    if not is_file:
        return Given(value, origin)
    try:
        path = values.with_home(str(value))
        text = read_text(path).rstrip("\n")
    except (OSError, ValueError, UnreadableText) as error:
        raise ConfigError(f"{name}: file {value} ({origin}) can't be read: {error}") from error
    if name == "metrics_token" and not text.strip():
        raise ConfigError(
            f"{name}: file {value} ({origin}) is empty, which would let everybody in; write a token into it"
        )
    return Given(text, f"{origin}={value}", path if path.is_file() else None)


def _is_table(value: object) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and any(isinstance(one, dict) for one in value))


def _unknown_table(key: str, origin: str) -> ConfigError:
    if key in ("user", "users"):
        return ConfigError(f"{key}: no such table ({origin}); [[user]] belongs in the file that users_file names")
    return ConfigError(
        f"{key}: no such table ({origin}); there are [[queue]], [[topic]] and [[topic.subscription]]; settings go "
        "above them, outside any table"
    )


def _unknown(key: str, origin: str, spelled: str, names: list[str]) -> ConfigError:
    nearest = difflib.get_close_matches(spelled, names, n=1, cutoff=0.4)
    hint = f"; did you mean {nearest[0]}?" if nearest else ";"
    return ConfigError(f"{key}: no such setting ({origin}){hint} `cqs config` lists all")


def describe_unused_flags(config: Config, origins: Mapping[str, str]) -> list[str]:
    """Returns a warning for each flag that has no effect, because it tunes a part of the server that is not in use.
    `origins` are those of `Loaded`.

    Files and variables are not judged: set-ups of several kinds may share them.
    """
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
