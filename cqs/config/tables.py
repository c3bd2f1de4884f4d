"""Reads and checks the keys of the TOML tables `[[queue]]` and `[[topic]]`, and builds their error messages."""

import difflib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from cqs.errors import ConfigError
from cqs.util.json_syntax import check_policies


class Key(NamedTuple):
    """Documents a key of a table, for the reference and for errors. `default` is as a user would type it, and empty if
    there is none."""

    default: str
    help: str
    expects: str


@dataclass(frozen=True, slots=True)
class Table:
    """Reads and checks the values of one TOML table, which `label` names in errors. Methods raise ConfigError."""

    label: str
    origin: str
    keys: Mapping[str, Key]
    values: Mapping[str, object]

    def read_text(self, key: str, pattern: re.Pattern[str]) -> str:
        """Returns a key's text, which must match the pattern, or an empty string if it is absent."""
        text = self.values.get(key, "")
        if not isinstance(text, str) or (text and not pattern.fullmatch(text)):
            raise self.refuse(key)
        return text

    def read_texts(self, key: str) -> dict[str, str]:
        """Returns a table of scalars, converted to text as AWS writes it: true → "true", 60 → "60". Only a tag
        may be a fraction."""
        table, kinds = self.values.get(key, {}), (str, int, float) if key == "tags" else (str, int)
        if not isinstance(table, dict) or not all(isinstance(value, kinds) for value in table.values()):
            raise self.refuse(key)
        texts = {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in table.items()}
        if key == "attributes":
            self.check_policies(texts)
        return texts

    def check_policies(self, attributes: Mapping[str, str]) -> None:
        """Refuses a policy that is no JSON, with the position in its value."""
        try:
            check_policies(attributes)
        except ValueError as error:
            raise ConfigError(f"{self.label}: ({self.origin}) {error}") from error

    def refuse(self, key: str) -> ConfigError:
        """Returns the error for this key's invalid value, for the caller to raise."""
        given = f"{key} = {self.values[key]!r} ({self.origin})"
        return ConfigError(f"{self.label}: {given} can't be used; expected {self.keys[key].expects}")


def read_tables(
    entries: object,
    header: str,
    keys: Mapping[str, Key],
    name_pattern: re.Pattern[str],
    origin: str,
    setting_names: frozenset[str],
    parent: Table | None = None,
    find_alias: Callable[[Mapping[str, object]], str] = lambda _: "",
) -> list[Table]:
    """Returns the tables `[[header]]`. A table may have only these `keys`, and the first key holds its name. If
    `find_alias` returns a text for a table, errors use that text, and the table needs no name. Raises ConfigError."""
    kind = f"{parent.label}, {header.rpartition('.')[2]}" if parent else header
    name_key = next(iter(keys))
    if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
        raise ConfigError(f"{kind}: ({origin}) expected [[{header}]], in double brackets, with a {name_key}")
    tables = []
    for number, entry in enumerate(entries, 1):
        alias = find_alias(entry)
        name = alias or entry.get(name_key)
        label = f"{kind} number {number}" if name is None else f"{kind} {name!r}"
        for key in entry:
            if key not in keys:
                raise ConfigError(f"{label}: {_explain_unknown(key, keys, header, origin, setting_names)}")
        if not alias and not (isinstance(name, str) and name_pattern.fullmatch(name)):
            given = f"{name_key} {name!r} ({origin})"
            raise ConfigError(f"{kind} number {number}: {given} can't be used; expected {keys[name_key].expects}")
        tables.append(Table(label, origin, keys, entry))
    return tables


def check_distinct(tables: Iterable[Table], identities: Iterable[object]) -> None:
    """Raises ConfigError if two tables have the same identity."""
    seen = set()
    for table, identity in zip(tables, identities, strict=True):
        if identity in seen:
            raise ConfigError(f"{table.label}: declared twice ({table.origin}); write it once")
        seen.add(identity)


def _explain_unknown(key: str, keys: Mapping[str, Key], header: str, origin: str, setting_names: frozenset[str]) -> str:
    if key.replace("-", "_") in setting_names:
        return f"{key} ({origin}) is a setting; write it above the first [[{header.partition('.')[0]}]]"
    nearest = difflib.get_close_matches(key, keys, n=1, cutoff=0.4)
    hint = f"did you mean {nearest[0]}?" if nearest else f"expected one of {', '.join(keys)}"
    return f"no such key {key} ({origin}); {hint}"
