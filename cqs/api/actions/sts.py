"""Serves two actions of STS. Tools call GetCallerIdentity to check a key and to build ARNs, and SDKs call
AssumeRoleWithWebIdentity to exchange a workload's token for temporary credentials."""

import re
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from functools import wraps

from cqs import errors
from cqs.api.context import Context
from cqs.api.errors import ValidationError
from cqs.auth.oidc.claims import Claims, IssuerUnreachable, TokenExpired, TokenRefused
from cqs.auth.oidc.issuers import Issuers
from cqs.shapes import sts as shapes
from cqs.shapes.identities import AddKeyRequest, AddTrustRequest, SetPasswordRequest
from cqs.shapes.shape import Shape

DURATION_S_MIN, DURATION_S_MAX = 900, 43_200
TOKEN_LENGTH_MIN, TOKEN_LENGTH_MAX = 4, 20_000
PADDED_BYTES_MAX = 4_096
_ROLE_ARN = re.compile(r"arn:aws[a-z-]{0,20}:iam::([0-9]{12}):role/(?:[!-~]{0,510}/)?([A-Za-z0-9_+=,.@-]{1,64})")
_SESSION_NAME = re.compile(r"[A-Za-z0-9_+=,.@-]{2,64}")
_ONLY_THE_ROLE = "be left out, since this server has no session policies: restrict the role's user instead"
type _Act = Callable[[Context, Shape], Awaitable[Shape | None]]


async def get_caller_identity(
    context: Context, request: shapes.GetCallerIdentityRequest
) -> shapes.GetCallerIdentityResult:
    """Returns the caller's user id, account and ARN. The account is the one that owns the caller's queues. As on AWS,
    it needs no permission."""
    caller = context.caller
    return shapes.GetCallerIdentityResult(user_id=caller.unique_id, account=caller.account, arn=caller.arn)


async def assume_role_with_web_identity(
    context: Context, request: shapes.AssumeRoleWithWebIdentityRequest
) -> shapes.AssumeRoleWithWebIdentityResult:
    """Returns temporary credentials of a role that trusts the token, and writes nothing. The token is verified before
    the role is looked up, and a missing role is refused like one without the trust."""
    account, role = _check_request(request)
    name, duration_s, federation = request.role_session_name, request.duration_seconds, context.access.federation
    if federation is None:  # In open mode, a key id of twelve digits selects the account.
        expires_s, token = context.engine.clock.now_ms() // 1_000 + duration_s, "open"
        return shapes.AssumeRoleWithWebIdentityResult(
            credentials=_describe(account, "open", token.ljust(request.minimum_session_token_size, "-"), expires_s),
            assumed_role_user=shapes.AssumedRoleUser(
                assumed_role_id=f"{account}:{name}", arn=f"arn:aws:sts::{account}:assumed-role/{role}/{name}"
            ),
        )
    claims = await _verify(federation.issuers, request.web_identity_token)
    issued = federation.sessions.issue(request.role_arn, claims, name, duration_s, request.minimum_session_token_size)
    caller = issued.credential.caller
    return shapes.AssumeRoleWithWebIdentityResult(
        credentials=_describe(caller.key_id, issued.credential.secret.decode(), issued.token, issued.expires_s),
        assumed_role_user=shapes.AssumedRoleUser(assumed_role_id=caller.unique_id, arn=caller.arn),
        subject_from_web_identity_token=claims.subject,
        provider=claims.issuer,
        audience=issued.audience,
    )


def refuse_lasting_access(act: _Act) -> _Act:
    """Wraps an action on users, so that a session can't give its own role a key, a password or a further trust. As on
    AWS, a role may still manage other users."""

    @wraps(act)
    async def serve(context: Context, request: Shape) -> Shape | None:
        caller, is_password = context.caller, isinstance(request, SetPasswordRequest) and request.password
        is_lasting = is_password or isinstance(request, AddKeyRequest | AddTrustRequest)
        if is_lasting and caller.session is not None and getattr(request, "user_name", "") == caller.user:
            raise errors.AccessDenied(
                f"User: {caller.arn} is not authorized to perform: {context.action} for its own role, since that would "
                "outlast its temporary credentials"
            )
        return await act(context, request)

    return serve


def _check_request(request: shapes.AssumeRoleWithWebIdentityRequest) -> tuple[str, str]:
    """Returns the account and the name of the role. Raises ValidationError."""
    role = _ROLE_ARN.fullmatch(request.role_arn)
    if role is None:
        raise ValidationError.of("RoleArn", "have the form arn:aws:iam::ACCOUNT:role/NAME")
    if not _SESSION_NAME.fullmatch(request.role_session_name):
        raise ValidationError.of("RoleSessionName", "have 2 to 64 letters, digits and characters of _+=,.@-")
    for member, what, value, least, most in (
        ("WebIdentityToken", "length", len(request.web_identity_token), TOKEN_LENGTH_MIN, TOKEN_LENGTH_MAX),
        ("DurationSeconds", "value", request.duration_seconds, DURATION_S_MIN, DURATION_S_MAX),
        ("MinimumSessionTokenSize", "value", request.minimum_session_token_size, 0, PADDED_BYTES_MAX),
    ):
        if not least <= value <= most:
            bound = f"greater than or equal to {least}" if value < least else f"less than or equal to {most}"
            raise ValidationError.of(member, f"have {what} {bound}")
    if request.policy or request.policy_arns:
        raise ValidationError.of("Policy" if request.policy else "PolicyArns", _ONLY_THE_ROLE)
    if request.provider_id:
        raise ValidationError.of("ProviderId", "be left out, since this server takes only OpenID Connect tokens")
    return role[1], role[2]


async def _verify(issuers: Issuers, token: str) -> Claims:
    """Returns the claims of a valid token. Raises WebIdentityRefused."""
    try:
        return await issuers.verify(token)
    except TokenExpired as error:
        raise errors.ExpiredIdentityToken(str(error)) from error
    except IssuerUnreachable as error:
        raise errors.IssuerKeysMissing(f"{error.issuer}: {error.reason}") from error
    except TokenRefused as error:
        raise errors.InvalidIdentityToken(str(error)) from error


def _describe(key_id: str, secret: str, token: str, expires_s: int) -> shapes.TemporaryCredentials:
    expiration = datetime.fromtimestamp(expires_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return shapes.TemporaryCredentials(
        access_key_id=key_id, secret_access_key=secret, session_token=token, expiration=expiration
    )
