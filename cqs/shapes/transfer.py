"""Input and output of the extension actions behind `cqs export` and `cqs import` (docs/reference/extensions.md). Each
request names a queue, a subscription for the copies that it has not delivered, or a topic for its history."""

from typing import Annotated

import msgspec

from cqs.shapes.batches import BatchResultErrorEntry
from cqs.shapes.extensions import ImportEntry, PeekedMessage
from cqs.shapes.shape import Output, Shape

EXPIRED = "expired"
"""The state of an exported message that is past its retention, and that the server still holds."""
_Text = Annotated[str, msgspec.Meta(pattern=r"\A[ -~]{0,128}\Z")]
CHECKPOINT_LENGTH_MAX = 4_000
_Checkpoint = Annotated[str, msgspec.Meta(pattern=r"\A[ -~]*\Z", max_length=CHECKPOINT_LENGTH_MAX)]


class ExportMessagesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for a page of messages in any state. With `local_only`, other data centres are not asked."""

    queue_url: str | None = None
    subscription_arn: str | None = None
    topic_arn: str | None = None
    tenant: str | None = None
    local_only: bool = False
    next_token: str | None = None


class ExportMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of exported messages. `damaged` has the addresses of messages that can't be read. `partial`: other
    data centres were not asked."""

    messages: list[PeekedMessage]
    damaged: list[str] = []
    partial: bool = False
    next_token: str = ""


class ContinueImportRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to store the next part of an import, in a way that is safe to repeat. If the import's checkpoint is
    `old_checkpoint`, stores the entries and makes it `new_checkpoint`; "" = none."""

    queue_url: str | None = None
    subscription_arn: str | None = None
    topic_arn: str | None = None
    beginning_archive_time: Annotated[int, msgspec.Meta(ge=0, lt=1 << 42)] | None = None
    import_id: _Text
    old_checkpoint: _Checkpoint = ""
    new_checkpoint: _Checkpoint = ""
    entries: list[ImportEntry] = []


class ContinueImportResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells how far the import has got. `checkpoint` is the import's after the call. With `failed`, whose id is an
    entry's index, nothing is stored. `can_encrypt` is whether the server encrypts the entries that ask for it."""

    checkpoint: str = ""
    failed: BatchResultErrorEntry | None = None
    can_encrypt: bool | None = None
