"""Translates accounts and ARNs from the forms that other local SQS servers (peers) use, so that their clients work
unchanged.

    arn:aws:sns::queue:events      goaws, whose file names no region and no account
    arn:aws:sqs:local:dev:orders   a file whose account is any word

An account that is not twelve digits is the caller's, and an empty region is the server's. This applies only in open
mode, which checks no credentials. In other modes, and for input that is malformed in another way, every function
returns its input.
"""

import re
from collections.abc import Mapping

import msgspec

from cqs.api.context import Context
from cqs.api.urls import PEER_ACCOUNT
from cqs.model import limits
from cqs.model.identity import ACCOUNT_ID, Mode
from cqs.shapes.shape import Shape

_ARN = re.compile(
    rf"(arn:aws:(?:sqs|sns)):(?![\w-]+:[0-9]{{12}}:)([\w-]{{0,64}}):((?:{PEER_ACCOUNT})?):([\w.:-]{{1,300}})", re.ASCII
)
"""Matches an ARN that lacks its region or a valid account."""
_QUOTED_ARN = re.compile(r'(?<=")arn:aws:sqs:[^"]{1,300}(?=")')
_POLICIES = ("RedrivePolicy", "RedriveAllowPolicy")
_ARN_MEMBERS = ("topic_arn", "target_arn", "resource_arn", "subscription_arn", "endpoint")


def translate_account(context: Context, account: str) -> str:
    is_peers = context.access.mode is Mode.OPEN and not ACCOUNT_ID.fullmatch(account)
    return context.caller.account if is_peers and re.fullmatch(PEER_ACCOUNT, account) else account


def translate_arn(context: Context, arn: str) -> str:
    """Translates the ARN of a queue, a topic or a subscription."""
    found = _ARN.fullmatch(arn) if context.access.mode is Mode.OPEN else None
    if found is None:
        return arn
    service, region, account, resource = found.groups()
    account = account if ACCOUNT_ID.fullmatch(account) else context.caller.account
    return f"{service}:{region or context.engine.tuning.region}:{account}:{resource}"


def translate_attributes(context: Context, attributes: Mapping[str, str]) -> dict[str, str]:
    """Translates the attributes of a queue or a subscription. Only the ARNs in redrive policies change; the rest of
    their text stays."""
    return {
        name: _QUOTED_ARN.sub(lambda arn: translate_arn(context, arn[0]), text)
        if name in _POLICIES and len(text) <= limits.TOPIC_POLICY_SIZE_MAX
        else text
        for name, text in attributes.items()
    }


def translate_sns_input(context: Context, given: Shape) -> Shape:
    """Translates the ARNs in the input of any action of SNS."""
    if context.access.mode is not Mode.OPEN:
        return given
    changes: dict[str, object] = {}
    for name in _ARN_MEMBERS:
        if (arn := getattr(given, name, None)) and _ARN.fullmatch(arn):
            changes[name] = translate_arn(context, arn)
    if attributes := getattr(given, "attributes", None):
        changes["attributes"] = translate_attributes(context, attributes)
    if (name := getattr(given, "attribute_name", "")) and (value := getattr(given, "attribute_value", "")):
        changes["attribute_value"] = translate_attributes(context, {name: value})[name]
    return msgspec.structs.replace(given, **changes) if changes else given
