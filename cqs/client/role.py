"""The role that a client assumes with a web identity token, and its current credentials. `sts` obtains them."""

import math
import os
from dataclasses import dataclass, field
from datetime import timedelta

from cqs.client.errors import CallFailed
from cqs.client.signer import Keys


@dataclass(slots=True)
class AssumedRole:
    """Holds what all endpoints and nodes of one client sign with. Its times are those of `time.monotonic`."""

    arn: str
    token_file: str
    session_name: str
    keys: Keys | None = None
    """None before the first call, and while the server is open."""
    skew: timedelta = timedelta()
    """How far the server's clock is ahead of this machine's."""
    renew_s: float = -math.inf
    """From then on, a call starts a renewal in the background."""
    end_s: float = -math.inf
    """From then on, a call waits for a renewal."""
    is_needed: bool = False
    """Whether the server has refused a call."""
    failure: CallFailed | None = None
    """Why the last renewal failed, if it did."""
    _claims: dict[int, object] = field(default_factory=dict)

    def claim(self) -> bool:
        """Returns whether the caller is now the one who renews, until `release`. It never waits, so it serves threads
        and tasks alike, and a forked process does not inherit a claim."""
        mine = object()
        return self._claims.setdefault(os.getpid(), mine) is mine

    def release(self) -> None:
        del self._claims[os.getpid()]
