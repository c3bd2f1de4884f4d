"""Input and output of the extension actions on users and access keys (docs/reference/extensions.md)."""

from cqs.shapes.shape import Output, Shape

LEFT_OPEN = "which the question leaves open"
"""The words by which the reason of a CheckAccessResult says that a condition may refuse a real call."""


class ListUsersRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for one user, or for all if `user_name` is empty."""

    user_name: str = ""


class AddUserRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to create a user, by default in the caller's account. Without a password it can't log in to the console."""

    user_name: str
    role: str
    account: str = ""
    password: str = ""


class AddRestrictedUserRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to create a user with a policy, by default in the caller's account."""

    user_name: str
    policy: str
    role: str = "operator"
    account: str = ""


class SetUserPolicyRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to replace a user's policy. With `full_access` in its place, only its role restricts the user."""

    user_name: str
    policy: str = ""
    full_access: bool = False


class CheckAccessRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks whether a user may perform an action. `resource`: an ARN, or a name in the user's account. `source_ip` "" =
    unknown."""

    user_name: str
    action: str
    resource: str
    source_ip: str = ""
    secure_transport: bool = True


class CheckAccessResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells whether the call would be allowed, and why."""

    allowed: bool
    reason: str


class SetPasswordRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to replace a user's console password. An empty `password` removes it."""

    user_name: str
    password: str


class SetRoleRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to give a user the role administrator, operator or read_only."""

    user_name: str
    role: str


class SetUserEnabledRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to allow or block a user's logins and keys."""

    user_name: str
    enabled: bool


class DropUserRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to delete a user with its keys."""

    user_name: str


class AddKeyRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to create an access key for a user. An omitted id or secret is generated."""

    user_name: str
    key_id: str = ""
    secret: str = ""


class SetKeyEnabledRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to accept or refuse the signatures of an access key."""

    key_id: str
    enabled: bool


class DropKeyRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to delete an access key for good."""

    key_id: str


class AddTrustRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks that the holders of these tokens may act as a user. In a subject, `*` stands for any text."""

    user_name: str
    issuer: str
    audience: str
    subjects: list[str]


class DropTrustRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to end a user's trust in an issuer: for every audience and all subjects, unless it names some."""

    user_name: str
    issuer: str
    audience: str = ""
    subjects: list[str] = []


class ResealKeysRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to encrypt the stored keys again with the first master key."""


class KeyEntry(Output, frozen=True, kw_only=True, gc=False):
    """Describes an access key without its secret. Times are Unix milliseconds."""

    key_id: str
    enabled: bool
    created_at: int
    last_used_at: int | None = None


class TrustEntry(Output, frozen=True, kw_only=True, gc=False):
    """Describes the tokens whose holders may act as a user."""

    issuer: str
    audience: str
    subjects: list[str]


class UserEntry(Output, frozen=True, kw_only=True, gc=False):
    """Describes a user and its keys, without any secret."""

    user_name: str
    user_id: str
    account: str
    role: str
    enabled: bool
    has_password: bool
    created_at: int
    keys: list[KeyEntry]
    policy: str = ""
    trusts: list[TrustEntry] = []
    role_arn: str = ""
    """Only a user with trusts has one."""


class ListUsersResult(Output, frozen=True, kw_only=True, gc=False):
    """Lists users that the caller manages."""

    users: list[UserEntry]


class UserResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the user after the change. `warnings` say which parts of the change have no effect."""

    user: UserEntry
    warnings: list[str] = []


class DropResult(Output, frozen=True, kw_only=True, gc=False):
    """Confirms that a user or key was deleted. `warnings` are as in UserResult."""

    warnings: list[str] = []


class AddKeyResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the new key with its secret, which is never shown again. `warnings` are as in UserResult."""

    key_id: str
    secret: str
    user: UserEntry
    warnings: list[str] = []


class ResealKeysResult(Output, frozen=True, kw_only=True, gc=False):
    """Counts the keys that were encrypted again. `resealed` of `total` access keys were not encrypted with the first
    master key before, and `sealing_keys` and `data_keys` count the keys of those kinds that were not."""

    resealed: int
    total: int
    sealing_keys: int = 0
    data_keys: int = 0


def carries_secret(request: Shape) -> bool:
    """Returns whether a password or a key's secret is in the request, or will be in its response."""
    if isinstance(request, AddUserRequest | SetPasswordRequest):
        return bool(request.password)
    return isinstance(request, AddKeyRequest)
