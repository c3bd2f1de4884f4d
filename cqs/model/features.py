"""The table of stored features: what a version writes to the store that an older one would get wrong.

A feature has up to three guards:

    servers   Each announces the names that it knows. A feature is not used while a live one lacks it.
    record    A queue or subscription is wrapped with its `format`, which an older version can't decode.
    store     Its schema version is raised to the `format`, for good. Every release refuses a version that it does not
              know, also that of a backup.

Rows are only appended, and a new format is the next number after LAST_FORMAT. So one number says all that a program
must know to open a store. SQLite's version is also raised by each queue's format.

Only neighbouring releases run together, so no code asks whether a server knows a row up to BASELINE. The names of those
rows are announced all the same: the last release takes a server that lacks one for an old one.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from operator import attrgetter

from cqs.errors import UnsupportedOperation


@dataclass(frozen=True, slots=True)
class Feature:
    """Describes something that a version stores and that older versions would get wrong."""

    name: str
    """The name that servers announce; it never changes."""
    subject: str
    """The first words of the error that refuses the feature, such as "Pools need"."""
    format: int
    """The format number of the feature's records, or 1 if they look like any other."""
    raises_version: bool
    """Whether using the feature raises the store's schema version, so that no older release opens the store
    (`Backend.require`)."""
    fields: tuple[str, ...]
    """What it adds to stored types, as "Struct.field" or "Enum.value"; the rows of 0.4.0 name only the chief one. A
    queue uses the feature while such a field of `Queue` or `Settings` is true, so its default must not be."""
    is_guarded: bool = True
    """Whether its fields are written only once no older server runs. If not, an older one may erase them safely."""

    def refuse(self, older: Iterable[str]) -> None:
        """Refuses the feature with UnsupportedOperation if any server lacks it. `older` has the names of those
        servers."""
        if names := ", ".join(older):
            raise UnsupportedOperation(f"{self.subject} a newer version of CQS on these nodes: {names}.")


POOLS = Feature("pools", "Pools need", 2, False, ("Queue.pool",))
ACTIVITY_MARKS = Feature("activity marks", "Activity marks need", 1, False, ())
LIVE_SERVERS = Feature("live servers", "Changes of cache servers need", 1, False, ())
SHARDS = Feature("shards", "Shards need", 3, False, ("Queue.layout",))
SINGLE_DELIVERY = Feature("single delivery", "Single delivery needs", 3, False, ("Queue.is_single_delivery",))
WINDOWS = Feature("windows", "Windows need", 1, False, ())
WEBHOOKS = Feature("webhooks", "Subscriptions other than those of queues need", 2, False, ("Subscription.protocol",))
CANCELLED_WEBHOOKS = Feature("cancelled webhooks", "Cancelled webhooks need", 1, False, ("Subscription.is_cancelled",))
IDENTITY_POLICIES = Feature(
    "identity policies", "Policies of users need", 4, True,
    ("User.policy", "UserDeclaration.policy", "MoveTask.allowed_arns"),
)  # fmt: skip

SEALED_SECRETS = Feature(
    "sealed secrets",
    "Encrypted secrets need",
    5,
    True,
    ("Identities.sealing_keys", "SealingKeys.wrapped", "Subscription.sealed_password"),
)

ENCRYPTED_MESSAGES = Feature(
    "encrypted messages", "Encrypted messages need", 6, True,
    ("Identities.data_keys", "DataKey.key_id", "DataKey.sealed", "DataKey.created_ms",
     "_Secret.body", "_Secret.attributes", "_Secret.trace_header", "_Secret.dedup_id"),
)  # fmt: skip

POLICY_CONDITIONS = Feature("policy conditions", "The conditions of this policy need", 1, False, ())
SENTINELS = Feature("sentinels", "Sentinels need", 1, False, ())
SURVIVOR_LISTS = Feature("survivor lists", "Survivor lists need", 1, False, ("Survivors.addresses", "Survivors.end_at"))

USER_EDITS = Feature(
    "user edits", "Merged changes of users need", 1, False,
    ("UserEdit.name", "UserEdit.user_id", "UserEdit.part", "UserEdit.id", "UserEdit.value", "UserRow.seen",
     "UserRow.name", "UserRow.account", "UserRow.role", "UserRow.user_id", "UserRow.password_hash", "UserRow.policy",
     "UserRow.is_enabled", "UserRow.created_ms", "UserRow.version", "UserRow.sessions", "UserRow.ended"),
)  # fmt: skip

PAUSES = Feature("pauses", "Pauses need", 1, False, ("Queue.paused_until_ms",))
EARLY_SCOPES = Feature(
    "early scopes", "Scopes set before their filters need", 1, False, ("Subscription.is_scope_early",)
)
WAITING_CREATES = Feature("waiting creates", "Deletions without a wait need", 1, False, ())
LISTED_PRIMARIES = Feature("listed primaries", "Listed primaries need", 1, False, ("ListedServer.primary",))
DECLARATION_ROWS = Feature(
    "declaration rows", "A users file of this size needs", 1, False,
    ("DeclarationRow.name", "DeclarationRow.over_ms", "DeclarationRow.user", "DeclarationRow.key"),
)  # fmt: skip
RECENT_SENDS = Feature(
    "recent sends", "Recognized retries need", 1, False,
    ("Message.invocation", "Invocation.key", "Invocation.attempt", "Invocation.origin", "_Meta.call"),
)  # fmt: skip
UNTAGGED_PAUSES = Feature("untagged pauses", "Pauses without a tag need", 1, False, ("Queue.untagged_until_ms",))
ROW_OWNERS = Feature("row owners", "Receives that yield to the owner of a row need", 1, False, ())
ENCRYPTED_QUEUES = Feature(
    "encrypted queues", "Queues that ask for encryption need", 1, False,
    ("Settings.is_sse_asked", "DataKey.is_on_request"), is_guarded=False,
)  # fmt: skip
FULL_ACCESS = Feature(
    "full access", "Declared full access needs", 1, False, ("UserDeclaration.is_full_access",), is_guarded=False
)
FLOW_CONTROLS = Feature(
    "flow controls", "Rates, concurrency, back-off, length limits and archives need", 7, False,
    ("Queue.flow", "Flow.rate", "Flow.concurrency", "Flow.backoff", "Flow.messages_max", "Flow.archive",
     "Backoff.min_ms", "Backoff.max_ms"),
)  # fmt: skip
MOVE_SCOPES = Feature(
    "move scopes", "Redrives of selected messages need", 1, False,
    ("MoveTask.scope", "MoveScope.filter", "MoveScope.end_id", "MoveScope.count", "Filter.text", "Filter.message_id",
     "Filter.any_id", "Filter.group", "Filter.tenant", "Filter.attribute", "Filter.attribute_value", "Filter.source",
     "Filter.since_ms", "Filter.until_ms", "Filter.search", "Filter.json_path", "Filter.json_value", "Filter.shape",
     "Filter.error", "MoveScope.count_max", "MoveScope.is_expiry_removed", "MoveTask.expiries_removed"),
)  # fmt: skip
CUTOFFS = Feature(
    "cutoffs", "Exact cutoffs of redrives need", 1, False,
    ("MoveScope.cutoff", "MoveTask.stayed", "MoveTask.skipped"), is_guarded=False,
)  # fmt: skip
SUBSCRIPTION_MOVES = Feature(
    "subscription moves", "Redrives of a subscription's messages need", 1, False,
    ("MoveScope.subscription_arns", "MoveScope.is_of_subscription", "MoveTask.owner"),
)  # fmt: skip
WHOLE_IMPORTS = Feature(
    "whole imports", "Imports that keep the times and the encryption of messages need", 1, False,
    ("Message.arrived_ms", "Message.is_encrypted", "_Meta.arrived_ms", "_Content.arrived_ms"),
)  # fmt: skip
ENCRYPTION_SWITCHES = Feature(
    "encryption switches", "Deduplication across a switch of encryption needs", 1, False,
    ("Queue.encryption_switched_ms", "Topic.encryption_switched_ms"), is_guarded=False,
)  # fmt: skip
PAST_BACKOFFS = Feature(
    "past back-offs", "Past back-offs need", 1, False,
    ("Queue.past_backoffs", "PastBackoff.until_ms", "PastBackoff.backoff"), is_guarded=False,
)  # fmt: skip
HISTORIES = Feature(
    "histories", "The histories of topics need", 8, False,
    ("Queue.is_history", "Topic.history", "History.since_ms", "History.retention_ms", "Subscription.replay",
     "Replay.id", "Replay.stage", "Replay.joined_ms", "Replay.horizon_ms", "Replay.late_ids", "Stage.reading",
     "Stage.joining", "Stage.completed", "Stage.failed", "MoveTask.replay", "ReplayScope.subscription_arn",
     "ReplayScope.since_ms", "ReplayScope.until_ms", "ReplayScope.cutoff", "ReplayScope.replay_id", "ReplayScope.count",
     "ReplayScope.start_id", "ReplayScope.last_sequence", "ReplayScope.last_id"),
)  # fmt: skip
UNSUBSCRIBES = Feature(
    "unsubscribes", "SubscriptionsDeleted needs", 1, False, ("Topic.unsubscribes",), is_guarded=False
)
TRUSTS = Feature(
    "trusts", "Users that trust an issuer of tokens need", 9, True,
    ("User.trusts", "UserRow.trusts", "UserDeclaration.trusts", "TrustsEdit.trusts", "TrustsEdit.over",
     "Trust.issuer", "Trust.audience", "Trust.subjects"),
)  # fmt: skip
LOGOUTS = Feature(
    "logouts", "Logouts of people from a provider need", 1, False,
    ("Account.logouts", "Logouts.person_id", "Logouts.until_ms", "Logouts.sessions", "Logouts.ended"),
    is_guarded=False,
)  # fmt: skip

FEATURES = tuple(one for one in list(globals().values()) if isinstance(one, Feature))
NAMES = tuple(one.name for one in FEATURES)
BASELINE, BASELINE_RELEASE = MOVE_SCOPES, "0.10.0"
"""The last row of the oldest release that may run beside this one, and that release. A server that lacks the row is
outdated."""
LAST_FORMAT = max(one.format for one in FEATURES)
FILE_VERSIONS = tuple(range(1, LAST_FORMAT + 1))
"""The schema versions of SQLite that this program reads."""
SHARED_VERSIONS = (1, *(one.format for one in FEATURES if one.raises_version))
"""The schema versions of PostgreSQL and Cassandra that this program reads."""
_OF_QUEUES = [
    (attrgetter(field.removeprefix("Queue.").replace("Settings.", "settings.")), one)
    for one in FEATURES
    for field in one.fields
    if one.is_guarded and field.startswith(("Queue.", "Settings."))
]


def list_used(queue: object) -> list[Feature]:
    """Returns the features that this `Queue` uses. They decide its format, and what a change of it requires of the
    other servers."""
    return [feature for read, feature in _OF_QUEUES if read(queue)]


def explain_outdated(names: Iterable[str]) -> str:
    """Tells an operator what to do about the outdated servers with these names."""
    return (
        f"This release can't run beside servers older than CQS {BASELINE_RELEASE}: {', '.join(names)}. Upgrade those "
        f"to {BASELINE_RELEASE} first, or stop them."
    )


async def require_nothing(feature: Feature) -> None:
    """Allows every feature. It replaces `Backend.require` for a store that no other version sees."""
