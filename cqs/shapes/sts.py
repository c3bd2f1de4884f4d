"""STS's GetCallerIdentity and AssumeRoleWithWebIdentity."""

from cqs.shapes.shape import Int32, Output, Shape


class GetCallerIdentityRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks whom the request's access key belongs to."""


class GetCallerIdentityResult(Output, frozen=True, kw_only=True, gc=False):
    """Names the caller and the account that owns its queues."""

    user_id: str
    account: str
    arn: str


class PolicyDescriptor(Shape, frozen=True, kw_only=True, gc=False, rename=None):
    """Names one of IAM's managed policies."""

    arn: str | None = None


class AssumeRoleWithWebIdentityRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Offers an OpenID Connect token for temporary credentials of a role."""

    IS_FLATTENED = False

    role_arn: str
    role_session_name: str
    web_identity_token: str
    provider_id: str | None = None
    policy_arns: list[PolicyDescriptor] | None = None
    policy: str | None = None
    duration_seconds: Int32 = 3_600
    minimum_session_token_size: Int32 = 0

    def __repr__(self) -> str:
        return f"AssumeRoleWithWebIdentityRequest({self.role_arn!r})"


class TemporaryCredentials(Output, frozen=True, kw_only=True, gc=False):
    """Holds what a session signs with. `expiration` is a time in ISO 8601."""

    access_key_id: str
    secret_access_key: str
    session_token: str
    expiration: str

    def __repr__(self) -> str:
        return f"TemporaryCredentials({self.access_key_id!r})"


class AssumedRoleUser(Output, frozen=True, kw_only=True, gc=False):
    """Names a session of a role."""

    assumed_role_id: str
    arn: str


class AssumeRoleWithWebIdentityResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds temporary credentials, and the claims for which they were issued. An open server reads no claims."""

    credentials: TemporaryCredentials
    assumed_role_user: AssumedRoleUser
    subject_from_web_identity_token: str = ""
    provider: str = ""
    audience: str = ""
