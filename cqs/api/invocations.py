"""Reads the headers by which the AWS SDKs identify a call and number its attempts.

                the id, the same in each attempt    the second attempt
    most SDKs   amz-sdk-invocation-id               amz-sdk-request: attempt=2; max=3
    older Ruby  amz-sdk-invocation-id               amz-sdk-request: attempt=1; max=3
    PHP         aws-sdk-invocation-id               aws-sdk-retry: 1/40, or as most SDKs

Only the User-Agent tells Ruby's second attempt from the first of another SDK. A number that is too high is harmless,
since an attempt is only answered from one with another number. It just takes the slower way of a retry.

Keys are stored, so their definition must not change. MD5 is enough for them: to match another caller's key would take
a preimage, not a collision.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import msgspec

from cqs.api.request import Head, Request
from cqs.model.digests import new_md5
from cqs.model.identity import Caller
from cqs.model.invocation import ATTEMPT_MAX, Invocation
from cqs.shapes.batches import SendMessageBatchRequestEntry
from cqs.shapes.messages import SendMessageRequest

_RUBY_MINOR_FROM_ONE = 260
"""From this version on, aws-sdk-core counts from 1. Some before it do too, so their numbers are one too high."""
_RUBY_MARK = b"\n"
"""Begins an id whose attempts are renumbered. No header contains it, so they never meet those of another client that
sends the same id."""
_match_ruby = re.compile(rb"aws-sdk-ruby3/3\.([0-9]{1,9})\.").match
_match_retries = re.compile(rb"([0-9]{1,9})/").match
_find_attempt = re.compile(rb"(?:^|;) *attempt=([0-9]{1,9}) *(?:;|$)").search
_encode = msgspec.msgpack.Encoder().encode
_UUID_LENGTH, _CACHED_BYTES_MAX = 36, 1_024
_INDEXES = [bytes([index]) for index in range(256)]


def read_attempt(request: Request, head: Head) -> tuple[bytes, int]:
    """Returns the call's id, or b"" if it has none, and the attempt's number from 1. A call that gives no number is a
    first attempt."""
    if request.call_id:
        return request.call_id, 1
    if not (call_id := head.get(b"amz-sdk-invocation-id")):
        if not (call_id := head.get(b"aws-sdk-invocation-id", b"")):
            return b"", 1
        if retries := _match_retries(head.get(b"aws-sdk-retry", b"")):
            return call_id, min(int(retries[1]) + 1, ATTEMPT_MAX)
    mark, attempt = parse_attempt(head.get(b"amz-sdk-request"), head.get(b"user-agent"))
    return mark + call_id, attempt


def read_invocation(request: Request, head: Head, caller: Caller) -> Invocation | None:
    """Returns the identity of the call, or None if it has no id. The key leaves out the host, the signature and the
    access key, which may differ between attempts."""
    call_id, attempt = read_attempt(request, head)
    if not call_id:
        return None
    key = _digest((call_id, caller.account, caller.user_id, head.get(b"x-amz-target"), request.target, request.body))
    return Invocation(key, attempt)


def digest_receive(request: Request, caller: Caller) -> bytes:
    """Returns what the keys of a caller's equal receives begin with. These keys are only cached, so they may be longer
    than others: the digest is followed by each call's id."""
    digest = _digest_cached if len(request.body) + len(request.target) <= _CACHED_BYTES_MAX else _digest
    return digest((caller.account, caller.user_id, request.target, request.body))


def identify_receive(request: Request, head: Head, shared: bytes) -> Invocation | None:
    """Returns the identity of a receive whose `digest_receive` is `shared`, or None if it has no id."""
    if request.call_id:
        return Invocation(shared + request.call_id, 1)
    call_id, attempt = read_attempt(request, head)
    if not call_id:
        return None
    return Invocation(shared + (call_id if len(call_id) <= _UUID_LENGTH else _digest(call_id)), attempt)


def _digest(value: object) -> bytes:
    digest = new_md5()
    digest.update(_encode(value))
    return digest.digest()


_digest_cached = lru_cache(1_024)(_digest)
"""Serves short receives, which a consumer sends again and again."""


def identify_messages(
    call_id: bytes,
    caller: Caller,
    queue_uid: int,
    entries: Sequence[SendMessageRequest | SendMessageBatchRequestEntry],
    attempt: int,
) -> Sequence[tuple[Invocation | None, bytes]]:
    """Returns the identity of each message of a send with the MD5 of its body; neither if the call has no id or is not
    valid Unicode. The answer needs that MD5 anyway, so the key covers it in place of the body."""
    if not call_id:
        return [(None, b"")] * len(entries)
    contents: list[list[Any]] = []  # Lists are encoded as tuples are, but faster.
    try:
        for entry in entries:
            digest = new_md5()
            digest.update(entry.message_body.encode())
            options = [
                entry.delay_seconds,
                entry.message_attributes,
                entry.message_system_attributes,
                entry.message_deduplication_id,
                entry.message_group_id,
            ]
            contents.append([digest.digest(), options])
        digest = new_md5()
        digest.update(_encode([call_id, caller.account, caller.user_id, queue_uid, contents]))
    except UnicodeEncodeError:
        return [(None, b"")] * len(entries)
    key = digest.digest()
    if len(contents) == 1:
        return [(Invocation(key, attempt), contents[0][0])]
    key = key[:-1]
    return [(Invocation(key + _INDEXES[index], attempt), md5) for index, (md5, _) in enumerate(contents)]


@lru_cache(128)
def parse_attempt(numbering: bytes | None, agent: bytes | None) -> tuple[bytes, int]:
    """Returns what stands before the call's id, and the attempt's number from 1."""
    if not numbering:
        return b"", 1
    ruby, found = _match_ruby(agent or b""), _find_attempt(numbering)
    mark, offset = (_RUBY_MARK, 1) if ruby and int(ruby[1]) < _RUBY_MINOR_FROM_ONE else (b"", 0)
    return mark, 1 if found is None else max(1, min(int(found[1]) + offset, ATTEMPT_MAX))
