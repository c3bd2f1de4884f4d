"""Names the producer of a send, by which a sharded queue chooses the shard. A producer is one access key at one client
address, with one value of the header `X-CQS-Producer`.

    billing@10.0.0.7#5f3a9c01       the header, else the user, else the account @ the address # a digest

Names are stored and shown, so the key is only in the digest: in open mode a client may send any text as its key.
"""

import re
from functools import lru_cache
from hashlib import blake2b

from cqs.api.auth.access import read_key
from cqs.api.auth.authenticator import Proxies
from cqs.api.request import Head, Request
from cqs.model.identity import Caller

HEADER_BYTES_MAX = 256
"""How much of X-CQS-Producer is used; the rest is ignored."""
SHOWN_MAX = 32
_NAMES_MAX = 4_096
_UNSHOWN = re.compile(r"[^A-Za-z0-9_.:/=-]")


def name_producer(caller: Caller, request: Request, head: Head, proxies: Proxies) -> str:
    """Returns the name of the request's producer, which is the same on every node. Never raises."""
    address = (proxies.source_ip(request, head) if proxies.is_any else None) or request.peer
    header = head.get(b"x-cqs-producer", b"").strip()[:HEADER_BYTES_MAX]
    return _build_name(
        caller.holder.encode() or read_key(request, head), caller.user or caller.account, address, header
    )


@lru_cache(_NAMES_MAX)
def _build_name(key: bytes, user: str, address: str, header: bytes) -> str:
    shown = _UNSHOWN.sub("_", (header.decode("latin-1") or user)[:SHOWN_MAX])
    digest = blake2b(b"%s/%s" % (key, header), digest_size=4).hexdigest()
    return f"{shown}@{address}#{digest}"
