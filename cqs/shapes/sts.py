"""STS's GetCallerIdentity."""

from __future__ import annotations

from cqs.shapes.shape import Output, Shape


class GetCallerIdentityRequest(Shape, frozen=True, kw_only=True, gc=False):
    """It has no members."""


class GetCallerIdentityResult(Output, frozen=True, kw_only=True, gc=False):
    user_id: str
    account: str
    arn: str
