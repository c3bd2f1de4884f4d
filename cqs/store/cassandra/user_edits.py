"""Stores a user as several rows, so that two data centres that are cut off from each other do not undo each other's
changes.

Cassandra keeps the later write of a user's row. So each changed field also gets a row of its own, an edit, and the
user's row lists the edits that it has seen. A reader applies the others:

    dc1  disables:  user {disabled, seen 7}, edit 7 {disabled} ──┐
    dc2  logs out:  user {enabled} ──────────────────────────────┴──► user {enabled} and edit 7: disabled

Only a creation writes the cell `owner`, and a row without it counts as deleted:

    dc1  deletes the row ──────────────┐
    dc2  logs out: writes definition ──┴──► no owner: still deleted

Of two users with one name, the one that was created later stays, and is disabled if either was. A user that ends up
with a policy loses its password, and becomes `read_only` if it was an administrator. One that has moved to another
account may lose its password and its trusts.

Each data centre has an edit of its own for the trusts. If both changed them, only the subjects that both have stay:

    dc1  removes A:  edit {B} ────────┐
    dc2  adds C:     edit {A, B, C} ──┴──► {B}

A user's row that an older release wrote has no list, and counts as having seen every edit.
"""

import secrets
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import asdict, replace

from cqs.model.identity import Role, Trust, User
from cqs.model.trusts import intersect
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.statements import Write

KIND = "user edit"
_FIELDS = ("account", "role", "is_enabled", "policy")
_CREATION, _PASSWORD, _HASH, _WRITER, _TRUSTS = "creation", "password", "hash", "writer", "trusts"


class UserEdit(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds the last change of one part of a user. A part is a field, or one of these:

    creation     the new user, in case the other data centre overwrites it with a deleted namesake
    password     points to `hash ID` by its id, so that renewing a hash competes with no new password
    trusts DC    the trusts as that data centre last changed them: a `TrustsEdit` in JSON
    writer DC    any write in that data centre, which reveals that the user's row has missed one
    """

    name: str
    user_id: str
    part: str
    id: int
    """The edit's random id. It is far above any count of changes, since `merge` adds it to the user's version."""
    value: str | bool | User = ""

    @property
    def row_name(self) -> str:
        return f"{self.name} {self.part}" if self.part == _CREATION else f"{self.name} {self.user_id} {self.part}"


class TrustsEdit(msgspec.Struct, frozen=True):
    """Holds a user's trusts, and the ids of the edits of trusts that they replace."""

    trusts: tuple[Trust, ...]
    over: tuple[int, ...]


class UserRow(User, frozen=True, kw_only=True):
    """Holds a user as it was last written, with the ids of the edits that the writer knew."""

    seen: frozenset[int] | None = None


class StoredUser(NamedTuple):
    """Holds what is stored under one name. A deleted user may have left edits."""

    user: User | None
    edits: Sequence[UserEdit]


def merge(row: UserRow, edits: Sequence[UserEdit]) -> User:
    """Returns the user with the edits that its row has missed. If there are any, it gets a version and a session
    generation that neither side had, which refuses changes in progress and ends all sessions.

    Of two users with one name, the later creation wins. It gets the keys of both, so it is disabled if either is."""
    user = User(**{field: getattr(row, field) for field in User.__struct_fields__})
    missed = [one for one in edits if row.seen is not None and one.id not in row.seen]
    user = next((one.value for one in missed if isinstance(one.value, User)), user)
    vetoes = [one for one in missed if one.user_id != user.user_id and one.part == "is_enabled" and not one.value]
    missed = [one for one in missed if one.user_id == user.user_id] + vetoes
    if not missed:
        return user
    fields = asdict(user)
    for one in missed:
        if one.part in _FIELDS:
            fields[one.part] = one.value
        elif one.part == _PASSWORD:
            fields["password_hash"] = next((each.value for each in edits if each.part == f"{_HASH} {one.id}"), "")
    if row.user_id != user.user_id and not row.is_enabled:
        fields["is_enabled"] = False
    if any(one.part == "account" for one in edits) and any(one.part in ("account", _PASSWORD) for one in missed):
        fields["password_hash"] = ""  # The account that the user has left may have set it.
    if _list_trust_edits(user, missed):
        fields["trusts"] = _merge_trusts(_list_trust_edits(user, edits))
    if any(one.part == "account" for one in edits) and any(one.part.startswith(("account", _TRUSTS)) for one in missed):
        fields["trusts"] = ()
    user, step = msgspec.convert(fields, User), sum(one.id for one in missed)
    if user.policy:  # A restriction wins over what would get around it.
        user = replace(user, password_hash="", role=Role.READ_ONLY if user.role is Role.ADMINISTRATOR else user.role)
    return replace(user, version=user.version + step, sessions=user.sessions + step, ended=())


def plan_save(realm: str, datacenter: str, stored: StoredUser, user: User) -> list[Write]:
    """Returns the writes that put the user in place of the stored one."""
    before = stored.user if stored.user and stored.user.user_id == user.user_id else None
    kept = stored.edits if before else ()
    new = [_build_edit(user, f"{_WRITER} {datacenter}"), *_list_edits(before, user, kept)]
    if before and before.trusts != user.trusts:
        edit = TrustsEdit(user.trusts, tuple(one.id for one in _list_trust_edits(user, kept)))
        new.append(_build_edit(user, f"{_TRUSTS} {datacenter}", _encode(edit)))
    if before and before.password_hash != user.password_hash:
        kept = [one for one in kept if not one.part.startswith(_HASH)]
    edits = {one.row_name: one for one in (*kept, *new)}
    text = _encode(UserRow(**asdict(user), seen=frozenset(one.id for one in edits.values())))
    key = realm, "user", user.name
    return [
        Write(cql.CHANGE_IDENTITY, (*key, text)) if before else Write(cql.SAVE_IDENTITY, (*key, user.account, text)),
        *(Write(cql.SAVE_IDENTITY, (realm, KIND, one.row_name, "", _encode(one))) for one in new),
        *plan_drop(realm, (one for one in stored.edits if one.row_name not in edits)),
    ]


def plan_drop(realm: str, edits: Iterable[UserEdit]) -> list[Write]:
    """Returns the writes that remove these edits."""
    return [Write(cql.DROP_IDENTITY, (realm, KIND, one.row_name)) for one in edits]


def _list_trust_edits(user: User, edits: Sequence[UserEdit]) -> list[UserEdit]:
    return [one for one in edits if one.user_id == user.user_id and one.part.startswith(_TRUSTS)]


def _merge_trusts(edits: Sequence[UserEdit]) -> tuple[Trust, ...]:
    """Returns the subjects that are in every edit that no other replaces."""
    values = {one.id: msgspec.json.decode(str(one.value), type=TrustsEdit) for one in edits}
    replaced = {each for one in values.values() for each in one.over}
    return intersect(*(one.trusts for edit_id, one in values.items() if edit_id not in replaced))


def _list_edits(before: User | None, user: User, stored: Sequence[UserEdit]) -> Iterator[UserEdit]:
    if before is None:
        before = replace(user, password_hash="")
        yield _build_edit(user, _CREATION, before)
    for field in _FIELDS:
        if getattr(user, field) != getattr(before, field):
            yield _build_edit(user, field, getattr(user, field))
    if user.password_hash == before.password_hash:
        return
    if before.password_hash and user.password_hash and user.sessions == before.sessions:
        # A new password ends the sessions, so this is a new hash of the same one.
        password = next((one for one in stored if (one.user_id, one.part) == (user.user_id, _PASSWORD)), None)
    else:
        password = _build_edit(user, _PASSWORD)
        yield password
    if password is not None:
        yield replace(password, part=f"{_HASH} {password.id}", value=user.password_hash)


def _build_edit(user: User, part: str, value: str | bool | User = "") -> UserEdit:
    return UserEdit(user.name, user.user_id, part, (1 << 40) + secrets.randbits(40), value)


def _encode(record: UserRow | UserEdit | TrustsEdit) -> str:
    return msgspec.json.encode(record).decode()
