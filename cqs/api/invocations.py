"""Reads the two headers by which the AWS SDKs identify a call and number its attempts.

amz-sdk-invocation-id: 6f1c…       the same in each attempt
amz-sdk-request: attempt=2; max=3
"""

from __future__ import annotations

import re
from functools import lru_cache
from hashlib import blake2b

from cqs.api.request import Head, Request
from cqs.identity import Caller
from cqs.invocation import ATTEMPT_MAX, KEY_BYTES, Invocation

ID, ATTEMPTS = b"amz-sdk-invocation-id", b"amz-sdk-request"
_find_attempt = re.compile(rb"(?:^|;) *attempt=([0-9]{1,9}) *(?:;|$)").search


def read_invocation(request: Request, head: Head, caller: Caller) -> Invocation | None:
    """Returns the identity of the call, or None if it has no id. The key leaves out the host, the signature and the
    access key, which may differ between attempts."""
    call_id = head.get(ID)
    if not call_id:
        return None
    who = f"{caller.account} {caller.user_id}".encode()
    text = b"\n".join((call_id, who, head.get(b"x-amz-target", b""), request.target, request.body))
    return Invocation(blake2b(text, digest_size=KEY_BYTES).digest(), parse_attempt(head.get(ATTEMPTS, b"")))


@lru_cache(32)
def parse_attempt(header: bytes) -> int:
    """Returns the attempt's number. A call that gives none is a first attempt."""
    found = _find_attempt(header)
    return 1 if found is None else max(1, min(int(found[1]), ATTEMPT_MAX))
