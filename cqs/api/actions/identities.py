"""The actions on users and access keys.

Each acts for an `Administrator`. That is the signer of a request (`for_requests`), or a local command with access to
the server's data (`cqs.server.runtime.admin_socket`). As in the console, an administrator of the server's own account
manages all accounts, and any other only their own. The actions raise what `Accounts` raises, and AccessDenied.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import wraps
from typing import Any

from msgspec.structs import replace

from cqs.api.context import Context
from cqs.auth.accounts import Accounts
from cqs.auth.no_effect import check_credential, check_issuer, check_restriction, check_rights
from cqs.errors import (
    AccessDenied,
    IdentityError,
    InvalidParameterValue,
    NoSuchIdentity,
    ResourceNotFound,
    StoreUnavailable,
    UnsupportedOperation,
)
from cqs.model.identity import Mode, Role, User
from cqs.model.trusts import build_trust
from cqs.service.access_check import Resources, explain_access, read_engine
from cqs.shapes import identities as shapes
from cqs.shapes.shape import Shape
from cqs.util.net import parse_address


@dataclass(frozen=True, slots=True)
class Administrator:
    """Holds the account in whose name users and keys are managed, and the means to manage them."""

    accounts: Accounts
    account: str
    resources: Resources

    def manages(self, account: str) -> bool:
        return self.account in (account, self.accounts.home)


async def list_users(admin: Administrator, request: shapes.ListUsersRequest) -> shapes.ListUsersResult:
    users = [await _find_user(admin, request.user_name)] if request.user_name else await _list_users(admin)
    usage = await admin.accounts.read_key_usage()
    return shapes.ListUsersResult(users=[_add_usage(user, usage) for user in users])


async def add_user(admin: Administrator, request: shapes.AddUserRequest) -> shapes.UserResult:
    account = _choose_account(admin, request.account)
    user = await admin.accounts.add_user(request.user_name, account, _parse_role(request.role), request.password)
    return shapes.UserResult(user=_to_entry(user, []))


async def add_restricted_user(admin: Administrator, request: shapes.AddRestrictedUserRequest) -> shapes.UserResult:
    account, role = _choose_account(admin, request.account), _parse_role(request.role)
    user = await admin.accounts.add_user(request.user_name, account, role, policy=request.policy)
    warnings = await admin.accounts.check_policy(user.policy, account)
    warnings += check_rights(role, user.policy, admin.resources.mode)
    return shapes.UserResult(user=_to_entry(user, []), warnings=warnings)


async def set_user_policy(admin: Administrator, request: shapes.SetUserPolicyRequest) -> shapes.UserResult:
    await _find_user(admin, request.user_name)
    if bool(request.policy) == request.full_access:
        raise IdentityError("Give either a Policy, or FullAccess to let the user do all that its role allows.")
    await admin.accounts.set_policy(request.user_name, request.policy)
    user = await _find_user(admin, request.user_name)
    warnings = await admin.accounts.check_policy(user.policy, user.account)
    warnings += check_rights(Role(user.role), user.policy, admin.resources.mode)
    return shapes.UserResult(user=user, warnings=warnings)


async def check_access(admin: Administrator, request: shapes.CheckAccessRequest) -> shapes.CheckAccessResult:
    user, accounts = await _find_record(admin, request.user_name), admin.accounts
    return await explain_access(admin.resources, user, request, accounts.home, accounts.clock.now_ms())


async def set_password(admin: Administrator, request: shapes.SetPasswordRequest) -> shapes.UserResult:
    await _find_user(admin, request.user_name)
    await admin.accounts.set_password(request.user_name, request.password)
    user = await _find_user(admin, request.user_name)
    warnings = check_credential(user.user_name, is_enabled=user.enabled) if request.password else []
    return shapes.UserResult(user=user, warnings=warnings)


async def set_role(admin: Administrator, request: shapes.SetRoleRequest) -> shapes.UserResult:
    await _find_user(admin, request.user_name)
    await admin.accounts.set_role(request.user_name, _parse_role(request.role))
    user = await _find_user(admin, request.user_name)
    return shapes.UserResult(user=user, warnings=check_rights(Role(user.role), user.policy, admin.resources.mode))


async def set_user_enabled(admin: Administrator, request: shapes.SetUserEnabledRequest) -> shapes.UserResult:
    await _find_user(admin, request.user_name)
    await admin.accounts.set_user_enabled(request.user_name, request.enabled)
    warnings = [] if request.enabled else check_restriction(admin.resources.mode)
    return shapes.UserResult(user=await _find_user(admin, request.user_name), warnings=warnings)


async def drop_user(admin: Administrator, request: shapes.DropUserRequest) -> shapes.DropResult:
    await _find_user(admin, request.user_name)
    await admin.accounts.drop_user(request.user_name)
    return shapes.DropResult(warnings=check_restriction(admin.resources.mode))


async def add_key(admin: Administrator, request: shapes.AddKeyRequest) -> shapes.AddKeyResult:
    await _find_user(admin, request.user_name)
    new = await admin.accounts.add_key(request.user_name, request.key_id, request.secret)
    user = await _find_user(admin, request.user_name)
    warnings = check_credential(user.user_name, is_enabled=user.enabled)
    return shapes.AddKeyResult(key_id=new.key_id, secret=new.secret, user=user, warnings=warnings)


async def set_key_enabled(admin: Administrator, request: shapes.SetKeyEnabledRequest) -> shapes.UserResult:
    await _find_owner(admin, request.key_id)
    await admin.accounts.set_key_enabled(request.key_id, request.enabled)
    user = await _find_owner(admin, request.key_id)
    with suppress(StoreUnavailable):  # The change is made, and must be reported as made.
        user = _add_usage(user, await admin.accounts.read_key_usage())
    if request.enabled:
        return shapes.UserResult(user=user, warnings=check_credential(user.user_name, is_enabled=user.enabled))
    return shapes.UserResult(user=user, warnings=check_restriction(admin.resources.mode))


async def drop_key(admin: Administrator, request: shapes.DropKeyRequest) -> shapes.DropResult:
    await _find_owner(admin, request.key_id)
    await admin.accounts.drop_key(request.key_id)
    return shapes.DropResult(warnings=check_restriction(admin.resources.mode))


async def add_trust(admin: Administrator, request: shapes.AddTrustRequest) -> shapes.UserResult:
    await _find_user(admin, request.user_name)
    await admin.accounts.add_trust(request.user_name, build_trust(request.issuer, request.audience, request.subjects))
    user = await _find_user(admin, request.user_name)
    warnings = check_credential(user.user_name, is_enabled=user.enabled)
    return shapes.UserResult(user=user, warnings=warnings + check_issuer(request.issuer, admin.accounts.issuers))


async def drop_trust(admin: Administrator, request: shapes.DropTrustRequest) -> shapes.UserResult:
    await _find_user(admin, request.user_name)
    await admin.accounts.drop_trust(request.user_name, request.issuer, request.audience, request.subjects)
    user = await _find_user(admin, request.user_name)
    return shapes.UserResult(user=user, warnings=check_restriction(admin.resources.mode))


async def reseal_keys(admin: Administrator, request: shapes.ResealKeysRequest) -> shapes.ResealKeysResult:
    """Encrypts the stored keys again with the first master key. Dispatch admits only the server's own account."""
    count, sealing_keys, data_keys = await admin.accounts.reencrypt()
    total = len((await admin.accounts.identities()).keys)
    return shapes.ResealKeysResult(resealed=count, total=total, sealing_keys=sealing_keys, data_keys=data_keys)


Act = Callable[[Administrator, Any], Awaitable[Shape | None]]
ALL: tuple[Act, ...] = (
    *(list_users, add_user, set_password, set_role, set_user_enabled, drop_user),
    *(add_restricted_user, set_user_policy, check_access),
    *(add_key, set_key_enabled, drop_key, add_trust, drop_trust, reseal_keys),
)


def for_requests(act: Act) -> Callable[[Context, Shape], Awaitable[Shape | None]]:
    """Wraps the action for callers of the API, of whom dispatch admits only administrators."""

    @wraps(act)
    async def serve(context: Context, request: Shape) -> Shape | None:
        accounts = context.engine.accounts
        if context.access.mode is Mode.OPEN or accounts is None:
            raise UnsupportedOperation(
                "With auth = open no caller proves to be an administrator. Manage users and keys in the console, or "
                "with `cqs user` and `cqs key` on the server's machine."
            )
        if shapes.carries_secret(request) and not _is_private(context):
            raise AccessDenied(
                f"{context.action} carries a secret, so it needs HTTPS or a call from the server's own machine. A "
                "proxy that ends TLS must be listed in the setting trusted_proxies."
            )
        if act not in (list_users, check_access):
            accounts = await accounts.admit(context.caller.account)
        resources = read_engine(context.engine, context.access.mode)
        try:
            return await act(Administrator(accounts, context.caller.account, resources), request)
        except NoSuchIdentity as error:
            raise ResourceNotFound(str(error)) from error
        except IdentityError as error:
            raise InvalidParameterValue(str(error)) from error

    return serve


def _is_private(context: Context) -> bool:
    """Returns whether the call came over TLS, or never left this machine."""
    request, head = context.request, context.head
    is_secure = context.proxies.is_secure(request, head)
    if is_secure is not None:
        return is_secure
    peer = parse_address(request.peer)
    is_forwarded = any(name == b"forwarded" or name.startswith(b"x-forwarded-") for name in head)
    return request.is_secure or (peer is not None and peer.is_loopback and not is_forwarded)


def _choose_account(admin: Administrator, wanted: str) -> str:
    if wanted and not admin.manages(wanted):
        raise AccessDenied(f"You may add users only to your own account ({admin.account}).")
    return wanted or admin.account


def _parse_role(name: str) -> Role:
    try:
        return Role(name)
    except ValueError as error:
        raise IdentityError(f"{name[:64]!r} is not a role: use one of {', '.join(Role)}.") from error


async def _find_user(admin: Administrator, name: str) -> shapes.UserEntry:
    """Returns the user of this name, or raises NoSuchIdentity. Another account's user appears not to exist."""
    for user in await _list_users(admin):
        if user.user_name == name:
            return user
    raise NoSuchIdentity(f"There is no user {name[:64]!r}.")


async def _find_record(admin: Administrator, name: str) -> User:
    """Returns the stored record of a user that `_find_user` would find."""
    for user in (await admin.accounts.identities()).users:
        if user.name == name and admin.manages(user.account):
            return user
    raise NoSuchIdentity(f"There is no user {name[:64]!r}.")


async def _find_owner(admin: Administrator, key_id: str) -> shapes.UserEntry:
    for user in await _list_users(admin):
        if any(key.key_id == key_id for key in user.keys):
            return user
    raise NoSuchIdentity(f"There is no access key {key_id[:128]!r}.")


async def _list_users(admin: Administrator) -> list[shapes.UserEntry]:
    everybody = await admin.accounts.identities()
    keys: dict[str, list[shapes.KeyEntry]] = {}
    for key in everybody.keys:
        entry = shapes.KeyEntry(key_id=key.key_id, enabled=key.is_enabled, created_at=key.created_ms)
        keys.setdefault(key.user, []).append(entry)
    return [_to_entry(user, keys.get(user.name, [])) for user in everybody.users if admin.manages(user.account)]


def _add_usage(user: shapes.UserEntry, usage: dict[str, int]) -> shapes.UserEntry:
    keys = [
        replace(key, last_used_at=usage[key.key_id]) if usage.get(key.key_id, -1) >= key.created_at else key
        for key in user.keys
    ]
    return replace(user, keys=keys)


def _to_entry(user: User, keys: list[shapes.KeyEntry]) -> shapes.UserEntry:
    return shapes.UserEntry(
        user_name=user.name,
        user_id=user.user_id,
        account=user.account,
        role=user.role.value,
        enabled=user.is_enabled,
        has_password=bool(user.password_hash),
        created_at=user.created_ms,
        keys=keys,
        policy=user.policy,
        trusts=[
            shapes.TrustEntry(issuer=one.issuer, audience=one.audience, subjects=list(one.subjects))
            for one in user.trusts
        ],
        role_arn=user.role_arn if user.trusts else "",
    )
