"""Input and output of the extension actions on users and access keys (docs/reference/extensions.md)."""

from __future__ import annotations

from cqs.shapes.shape import Output, Shape


class ListUsersRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`user_name` "" = all."""

    user_name: str = ""


class AddUserRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`account` "" = the caller's; `password` "" = the user can't log in to the console."""

    user_name: str
    role: str = "operator"
    account: str = ""
    password: str = ""


class AddRestrictedUserRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Not a member of AddUser, which an older server would ignore. `account` "" = the caller's."""

    user_name: str
    policy: str
    role: str = "operator"
    account: str = ""


class SetUserPolicyRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`policy` "" removes it."""

    user_name: str
    policy: str


class CheckAccessRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`resource`: an ARN, or a name in the user's account. `source_ip` "" = unknown."""

    user_name: str
    action: str
    resource: str
    source_ip: str = ""
    secure_transport: bool = True


class CheckAccessResult(Output, frozen=True, kw_only=True, gc=False):
    allowed: bool
    reason: str


class SetPasswordRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`password` "" removes it."""

    user_name: str
    password: str


class SetRoleRequest(Shape, frozen=True, kw_only=True, gc=False):
    user_name: str
    role: str


class SetUserEnabledRequest(Shape, frozen=True, kw_only=True, gc=False):
    user_name: str
    enabled: bool


class DropUserRequest(Shape, frozen=True, kw_only=True, gc=False):
    user_name: str


class AddKeyRequest(Shape, frozen=True, kw_only=True, gc=False):
    """An omitted id or secret is generated."""

    user_name: str
    key_id: str = ""
    secret: str = ""


class SetKeyEnabledRequest(Shape, frozen=True, kw_only=True, gc=False):
    key_id: str
    enabled: bool


class DropKeyRequest(Shape, frozen=True, kw_only=True, gc=False):
    key_id: str


class ResealKeysRequest(Shape, frozen=True, kw_only=True, gc=False):
    pass


class KeyEntry(Output, frozen=True, kw_only=True, gc=False):
    key_id: str
    enabled: bool
    created_at: int
    last_used_at: int | None = None


class UserEntry(Output, frozen=True, kw_only=True, gc=False):
    user_name: str
    user_id: str
    account: str
    role: str
    enabled: bool
    has_password: bool
    created_at: int
    keys: list[KeyEntry]
    policy: str = ""


class ListUsersResult(Output, frozen=True, kw_only=True, gc=False):
    users: list[UserEntry]


class UserResult(Output, frozen=True, kw_only=True, gc=False):
    """The user after the change. `warnings` are about a policy that was set."""

    user: UserEntry
    warnings: list[str] = []


class AddKeyResult(Output, frozen=True, kw_only=True, gc=False):
    key_id: str
    secret: str
    user: UserEntry


class ResealKeysResult(Output, frozen=True, kw_only=True, gc=False):
    """`resealed` of `total` access keys were not encrypted with the first master key before, nor were so many
    `sealing_keys` and `data_keys`."""

    resealed: int
    total: int
    sealing_keys: int = 0
    data_keys: int = 0


def carries_secret(request: Shape) -> bool:
    """Whether a password or a key's secret is in the request, or will be in its response."""
    if isinstance(request, AddUserRequest | SetPasswordRequest):
        return bool(request.password)
    return isinstance(request, AddKeyRequest)
