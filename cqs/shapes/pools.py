"""Shapes of the extensions for pools. Times are Unix milliseconds."""

from cqs.shapes.batches import BatchResultErrorEntry, SendMessageBatchResultEntry
from cqs.shapes.messages import SendMessageResult
from cqs.shapes.shape import Int32, Output, Shape


class SentResult(SendMessageResult, frozen=True, kw_only=True, gc=False):
    """Extends the result of a send, to tell that a pool has the message's key already."""

    duplicate: bool = False
    """Nothing was stored, because the message with this id has the same key. AWS's SDKs ignore this member."""
    job_id: str = ""
    """Of that message. Every other send is answered with exactly AWS's members."""


class SentEntry(SendMessageBatchResultEntry, frozen=True, kw_only=True, gc=False):
    """Extends an entry of a batch's result with the members of `SentResult`."""

    duplicate: bool = False
    job_id: str = ""


class ChangeLeasesRequestEntry(Shape, frozen=True, kw_only=True, gc=False):
    """Tells whether to extend one lease, or to requeue, complete or dead-letter its message."""

    id: str
    receipt_handle: str
    change: str
    milliseconds: int | None = None
    count_attempt: bool = True
    reason: str = ""
    traceback: str = ""
    attempt: Int32 = 0


class ChangeLeasesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to extend or end up to 100 leases."""

    queue_url: str
    entries: list[ChangeLeasesRequestEntry]


class ChangeLeasesResultEntry(Output, frozen=True, kw_only=True, gc=False):
    """Names an entry that succeeded."""

    id: str


class ChangeLeasesResult(Output, frozen=True, kw_only=True, gc=False):
    """Lists the entries that succeeded and those that failed."""

    successful: list[ChangeLeasesResultEntry] = []
    failed: list[BatchResultErrorEntry] = []


class CancelMessagesRequestEntry(Shape, frozen=True, kw_only=True, gc=False):
    """Names a message to cancel by either an id, or a key in a zone. With `search`, the id may also be that of a job,
    in that zone or in any. Beside `key`, `plain_key` names a second message, but only if that is a job of `task`."""

    id: str
    message_id: str | None = None
    key: str | None = None
    message_group_id: str | None = None
    search: bool = False
    plain_key: str | None = None
    task: str | None = None


class CancelMessagesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to cancel up to 100 messages of a pool, without receipt handles."""

    queue_url: str
    entries: list[CancelMessagesRequestEntry]


class CancelMessagesResultEntry(Output, frozen=True, kw_only=True, gc=False):
    """Tells what became of the message that one entry named."""

    id: str
    outcome: str


class CancelMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """Lists the entries that succeeded and those that failed."""

    successful: list[CancelMessagesResultEntry] = []
    failed: list[BatchResultErrorEntry] = []


class TenantLimits(Output, frozen=True, kw_only=True, gc=False):
    """Holds a tenant's weight and limits, and whether it is paused. A limit of 0 means none."""

    weight: int | None = None
    concurrency: int | None = None
    rate: int | None = None
    paused: bool | None = None


class TenantEntry(Output, frozen=True, kw_only=True, gc=False):
    """Describes a tenant's backlog and limits. `limits` are in effect; `own_limits` are those of them that SetTenant
    has set."""

    tenant: str
    ready: int
    in_flight: int
    delayed: int
    oldest_at: int | None = None
    limits: TenantLimits
    own_limits: TenantLimits


class ListTenantsRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for a page of a pool's tenants."""

    queue_url: str
    prefix: str = ""
    max_results: Int32 | None = None
    next_token: str | None = None
    limits_only: bool = False


class ListTenantsResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of tenants, and the token for the next."""

    tenants: list[TenantEntry]
    next_token: str = ""


class ZoneEntry(Output, frozen=True, kw_only=True, gc=False):
    """Counts the messages of one zone by state."""

    zone: str
    tenant: str
    ready: int
    in_flight: int
    delayed: int
    oldest_at: int | None = None


class ListZonesRequest(ListTenantsRequest, frozen=True, kw_only=True, gc=False):
    """Asks for a page of the zones of a pool, or of one tenant."""

    tenant: str | None = None


class ListZonesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of zones, and the token for the next."""

    zones: list[ZoneEntry]
    next_token: str = ""


class SetTenantRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to change a tenant's own limits. Absent limits stay, unless `reset`."""

    queue_url: str
    tenant: str
    reset: bool = False
    weight: Int32 | None = None
    concurrency: Int32 | None = None
    rate: Int32 | None = None
    paused: bool | None = None


class SetTenantResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the limits now in effect, and those of them that are the tenant's own."""

    limits: TenantLimits
    own_limits: TenantLimits


class PurgeZoneRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to delete the messages of a zone, or of a whole tenant."""

    queue_url: str
    zone: str | None = None
    tenant: str | None = None


class PurgeZoneResult(Output, frozen=True, kw_only=True, gc=False):
    """Counts the deleted messages, and tells whether another call is needed."""

    purged: int
    has_more: bool
