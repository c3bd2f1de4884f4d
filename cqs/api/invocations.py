"""Reads the two headers by which the AWS SDKs identify a call and number its attempts.

amz-sdk-invocation-id: 6f1c…       the same in each attempt
amz-sdk-request: attempt=2; max=3

Keys are stored, so their definition must not change. MD5 is enough for them: to match another caller's key would take
a preimage, not a collision.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

import msgspec

from cqs.api.request import Head, Request
from cqs.digests import new_md5
from cqs.identity import Caller
from cqs.invocation import ATTEMPT_MAX, Invocation
from cqs.shapes.batches import SendMessageBatchRequestEntry
from cqs.shapes.messages import SendMessageRequest

ID, ATTEMPTS = b"amz-sdk-invocation-id", b"amz-sdk-request"
_find_attempt = re.compile(rb"(?:^|;) *attempt=([0-9]{1,9}) *(?:;|$)").search
_encode = msgspec.msgpack.Encoder().encode
_UUID_LENGTH = 36
_INDEXES = [bytes([index]) for index in range(256)]


def read_invocation(request: Request, head: Head, caller: Caller) -> Invocation | None:
    """Returns the identity of the call, or None if it has no id. The key leaves out the host, the signature and the
    access key, which may differ between attempts."""
    call_id = head.get(ID)
    if not call_id:
        return None
    key = _digest((call_id, caller.account, caller.user_id, head.get(b"x-amz-target"), request.target, request.body))
    return Invocation(key, parse_attempt(head.get(ATTEMPTS, b"")))


def identify_receives(
    request: Request, heads: Sequence[Head], caller: Caller, attempt: int = 1
) -> tuple[Invocation | None, ...]:
    """Returns the identity of each of a caller's equal receives, or () if none has an id. Their keys are only cached,
    so they may be longer than others: one digest of what the calls share is followed by each call's id."""
    shared = b""
    found: list[Invocation | None] = []
    for head in heads:
        if call_id := head.get(ID):
            shared = shared or _digest((caller.account, caller.user_id, request.target, request.body))
            found.append(Invocation(shared + (call_id if len(call_id) <= _UUID_LENGTH else _digest(call_id)), attempt))
        else:
            found.append(None)
    return tuple(found) if shared else ()


def _digest(value: object) -> bytes:
    digest = new_md5()
    digest.update(_encode(value))
    return digest.digest()


def identify_messages(
    head: Head,
    caller: Caller,
    queue_uid: int,
    entries: Sequence[SendMessageRequest | SendMessageBatchRequestEntry],
    attempt: int,
) -> list[tuple[Invocation, bytes]] | None:
    """Returns the identity of each message of a send with the MD5 of its body, or None if the call has no id or is not
    valid Unicode. The answer needs that MD5 anyway, so the key covers it in place of the body."""
    call_id = head.get(ID)
    if not call_id:
        return None
    digest, contents = new_md5(), []
    try:
        for entry in entries:
            options = (
                entry.delay_seconds,
                entry.message_attributes,
                entry.message_system_attributes,
                entry.message_deduplication_id,
                entry.message_group_id,
            )
            of_body = new_md5()
            of_body.update(entry.message_body.encode())
            contents.append((of_body.digest(), options))
        digest.update(_encode((call_id, caller.account, caller.user_id, queue_uid, contents)))
    except UnicodeEncodeError:
        return None
    key = digest.digest()
    if len(contents) == 1:
        return [(Invocation(key, attempt), contents[0][0])]
    key = key[:-1]
    return [(Invocation(key + _INDEXES[index], attempt), md5) for index, (md5, _) in enumerate(contents)]


@lru_cache(32)
def parse_attempt(header: bytes) -> int:
    """Returns the attempt's number. A call that gives none is a first attempt."""
    found = _find_attempt(header)
    return 1 if found is None else max(1, min(int(found[1]), ATTEMPT_MAX))
