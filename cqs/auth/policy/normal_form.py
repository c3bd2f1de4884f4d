"""Writes a queue's policy as SQS keeps it, and compares two policies as CreateQueue does."""

import json

from cqs.auth.policy import parser
from cqs.model import limits
from cqs.model.identity import ACCOUNT_ID


def normalize(text: str) -> str:
    """Returns a valid policy with its account ids as ARNs, each principal once, and a single one without its list. The
    text stays if that changes nothing, or would make it too long to be set again."""
    policy = json.loads(text)
    statements = parser.decode(text)[1]
    written = [_normalize_statement(one) for one in statements]
    policy["Statement"] = written if isinstance(policy["Statement"], list) else written[0]
    normal = json.dumps(policy, separators=(",", ":"))
    return text if written == statements or len(normal) > limits.POLICY_SIZE_MAX else normal


def is_equivalent(one: str, other: str) -> bool:
    """Returns whether two policies differ only in their spacing, their Sids and the spelling of their principals."""
    try:
        return _read_essence(one) == _read_essence(other)
    except ValueError:
        return one == other


def _read_essence(text: str) -> tuple[object, list[parser.Json]]:
    version, statements = parser.decode(text)
    return version, [_normalize_statement(one) | {"Sid": ""} for one in statements]


def _normalize_statement(raw: parser.Json) -> parser.Json:
    member = "NotPrincipal" if "NotPrincipal" in raw else "Principal"
    kinds = raw.get(member)
    if not isinstance(kinds, dict) or "AWS" not in kinds:
        return raw
    given = parser.list_texts(kinds["AWS"], member)
    names = list(dict.fromkeys(f"arn:aws:iam::{one}:root" if ACCOUNT_ID.fullmatch(one) else one for one in given))
    return raw | {member: kinds | {"AWS": names[0] if len(names) == 1 else names}}
