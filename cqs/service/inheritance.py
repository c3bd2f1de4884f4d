"""Says what a queue inherits if CQS creates it for the messages of another one: that queue's policy and encryption. The
heir gets them once, at its creation."""

import json
from collections.abc import Mapping

from cqs.auth.policy import parser
from cqs.auth.policy.conditions import Glob


def inherit_attributes(attributes: Mapping[str, str], source: str, heir: str) -> dict[str, str]:
    """Returns the attributes that guard the queue `heir` as these guard the queue `source`. Both are names."""
    inherited = {
        "Policy": inherit_policy(attributes.get("Policy", ""), source, heir),
        "KmsMasterKeyId": attributes.get("KmsMasterKeyId", ""),
        "SqsManagedSseEnabled": "true" if attributes.get("SqsManagedSseEnabled", "").lower() == "true" else "",
    }
    return {name: text for name, text in inherited.items() if text}


def inherit_policy(text: str, source: str, heir: str) -> str:
    """Returns the policy with `heir` in each Resource and NotResource that names `source`, also by a pattern. A text
    that is no policy is returned as it is."""
    if parser.read_stored(text) is None:
        return text
    document = json.loads(text)
    statements = document["Statement"]
    for statement in statements if isinstance(statements, list) else [statements]:
        for member in statement.keys() & {"Resource", "NotResource"}:
            renamed = [_rename(one, source, heir) for one in parser.list_texts(statement[member], member)]
            statement[member] = renamed[0] if isinstance(statement[member], str) else renamed
    return json.dumps(document, ensure_ascii=False, separators=(",", ":"))


def _rename(resource: str, source: str, heir: str) -> str:
    head, colon, name = resource.rpartition(":")
    if resource.count(":") < 5 and "*" in name:  # The first asterisk also stands for the missing fields.
        start, _, end = name.partition("*")
        head, colon, name = f"{head}{colon}{start}*", ":", f"*{end}"
    return head + colon + heir if Glob(name).matches(source) and not Glob(name).matches(heir) else resource
