"""What the server, the client and the console know of each API action: one row each, with the columns of `Action`.

No column has a default, and nothing follows from a name. A row that lacks a cell, or has an unknown word, fails the
import. `cqs.api.operations` joins each row with its code.
"""

from __future__ import annotations

from typing import Literal

import msgspec

from cqs.identity import Role


class Action(msgspec.Struct, frozen=True):
    name: str
    permissions: tuple[str, ...]
    """What a policy must admit; `own` is the action's name. With only another action's name, it is a form of that
    action, as a batch is. One that shows a body without receiving it, or copies it, needs ReceiveMessage too."""
    resource: Literal[
        "queue", "new_queue", "topic", "new_topic", "subscription", "user", "account", "server", "token", "none"
    ]
    """What it is authorized on; its code checks any further queue or topic that it uses. `new_…`: one that the call
    names and that need not exist. `user`: users and keys. `account`: the caller's, as a whole. `server`: only users of
    the server's own account may call it. `token`: one in the request takes the place of a signature. `none`: whoever
    is authenticated may call it."""
    role: Role
    """The least that includes it. A receive is not read-only: it hides messages and counts."""
    is_grantable: bool
    """Whether the resource's policy can allow it to another account."""
    admission: Literal["urgent", "poll", "page", "size"]
    """What it reserves: see `cqs.api.admission`. A `poll` is also dropped when its client leaves."""
    effect: Literal["read", "atomic", "partial", "logged"]
    """`read`: it changes nothing. `atomic` and `partial`: the traffic of messages, which the event journal records.
    `logged`: the change log records it. After StoreUnavailable or Lapsed, only the first two have surely had no effect,
    so a server of a pair passes only those on."""
    creates_queue: bool
    """Whether it creates its queue, if that is missing and `auto_create` is on."""
    repeat: Literal["always", "fifo", "commands", "never"]
    """Whether a client may repeat a call in doubt. `fifo`: on a FIFO queue, which drops the second copy. `commands`:
    only the `cqs` commands may, whose calls it does not harm: they cancel by id, and a queue has one move task at a
    time. What a lost receive has taken returns after its visibility timeout."""
    route: Literal["send", "queue", "none"]
    """Whether a zero-hop client calls the node for its sends, that for the queue, or the endpoint. The last is for
    actions that are rare, concern the node called, or return URLs with its host."""

    @property
    def permission(self) -> str:
        """The name under which it is allowed or refused."""
        return self.permissions[0] if len(self.permissions) == 1 else self.name


def parse_table(text: str) -> dict[str, Action]:
    """The rows below the heading, by name. Raises ValueError."""
    actions: dict[str, Action] = {}
    for line in text.strip().splitlines()[1:]:
        try:
            cells = [{"yes": True, "no": False}.get(cell, cell) for cell in line.split()]
            row = dict[str, object](zip(Action.__struct_fields__, cells, strict=True))
            row["permissions"] = [row["name"] if one == "own" else one for one in str(row["permissions"]).split("+")]
            action = msgspec.convert(row, Action)
        except (ValueError, msgspec.ValidationError) as error:
            raise ValueError(f"An action's row needs one valid word in each column ({error}): {line}") from error
        if actions.setdefault(action.name, action) is not action:
            raise ValueError(f"{action.name} has two rows: remove one.")
    return actions


_OF_AWS = parse_table("""
action                       permission              resource  role      grant admit  effect create repeat   route
SendMessage                  own                     queue     operator  yes   size   atomic yes    fifo     send
ReceiveMessage               own                     queue     operator  yes   poll   atomic yes    always   queue
DeleteMessage                own                     queue     operator  yes   urgent atomic no     always   queue
SendMessageBatch             SendMessage             queue     operator  yes   size   atomic yes    fifo     send
DeleteMessageBatch           DeleteMessage           queue     operator  yes   urgent atomic no     always   queue
ChangeMessageVisibilityBatch ChangeMessageVisibility queue     operator  yes   urgent atomic no     always   queue
ChangeMessageVisibility      own                     queue     operator  yes   urgent atomic no     always   queue
CreateQueue                  own                     new_queue operator  no    size   logged no     always   none
ListQueues                   own                     account   read_only no    size   read   no     always   none
GetQueueUrl                  own                     queue     read_only yes   size   read   yes    always   none
GetQueueAttributes           own                     queue     read_only yes   size   read   yes    always   none
SetQueueAttributes           own                     queue     operator  no    size   logged yes    always   none
ListDeadLetterSourceQueues   own                     queue     read_only yes   size   read   no     always   none
PurgeQueue                   own                     queue     operator  yes   size   logged no     never    none
DeleteQueue                  own                     queue     operator  no    size   logged no     never    none
TagQueue                     own                     queue     operator  no    size   logged no     always   none
UntagQueue                   own                     queue     operator  no    size   logged no     always   none
ListQueueTags                own                     queue     read_only no    size   read   no     always   none
AddPermission                own                     queue     operator  no    size   logged no     never    none
RemovePermission             own                     queue     operator  no    size   logged no     never    none
StartMessageMoveTask         own                     queue     operator  no    size   logged no     commands none
CancelMessageMoveTask        own                     queue     operator  no    size   logged no     never    none
ListMessageMoveTasks         own                     queue     read_only no    size   read   no     always   none
""")
EXTENSIONS = parse_table("""
action              permission                   resource     role          grant admit  effect  create repeat   route
PopMessages         ReceiveMessage+DeleteMessage queue        operator      yes   poll   atomic  no     never    queue
PeekMessages        own+ReceiveMessage           queue        read_only     yes   page   read    no     always   none
GetMessage          own+ReceiveMessage           queue        read_only     yes   page   read    no     always   none
ResendMessage       own+ReceiveMessage           queue        operator      yes   page   partial no     never    none
ChangeMessages      own                          queue        operator      no    page   logged  no     never    none
ImportMessages      own                          queue        operator      no    size   partial no     never    none
ContinueImport      ImportMessages               queue        operator      no    size   partial no     always   none
ExportMessages      PeekMessages                 queue        read_only     yes   page   read    no     always   none
ChangeLeases        own                          queue        operator      yes   urgent partial no     never    queue
CancelMessages      own                          queue        operator      no    size   partial no     commands none
ListTenants         own                          queue        read_only     no    size   read    no     always   none
ListZones           own                          queue        read_only     no    size   read    no     always   none
SetTenant           own                          queue        operator      no    size   logged  no     always   none
PurgeZone           own                          queue        operator      no    size   logged  no     never    none
DescribeShards      own                          queue        read_only     no    size   read    no     always   none
PeekKeptCopies      own                          subscription read_only     no    page   read    no     always   none
RedriveSubscription own                          subscription operator      no    size   logged  no     never    none
PurgeKeptCopies     own                          subscription operator      no    size   logged  no     never    none
HealthCheck         own                          account      read_only     no    urgent read    no     always   none
GetNodeStatistics   own                          account      read_only     no    size   read    no     always   none
DrainNode           own                          server       operator      no    urgent logged  no     always   none
DescribeCluster     own                          account      read_only     no    size   read    no     always   none
ListRedisServers    own                          server       administrator no    size   read    no     always   none
AddRedisServer      own                          server       administrator no    size   logged  no     never    none
RemoveRedisServer   own                          server       administrator no    size   logged  no     never    none
ListUsers           own                          user         administrator no    size   read    no     always   none
AddUser             own                          user         administrator no    size   logged  no     never    none
SetPassword         own                          user         administrator no    size   logged  no     always   none
SetRole             own                          user         administrator no    size   logged  no     always   none
AddRestrictedUser   own                          user         administrator no    size   logged  no     never    none
SetUserPolicy       own                          user         administrator no    size   logged  no     always   none
CheckAccess         own                          user         administrator no    size   read    no     always   none
SetUserEnabled      own                          user         administrator no    size   logged  no     always   none
DropUser            own                          user         administrator no    size   logged  no     never    none
AddKey              own                          user         administrator no    size   logged  no     never    none
SetKeyEnabled       own                          user         administrator no    size   logged  no     always   none
DropKey             own                          user         administrator no    size   logged  no     never    none
ResealKeys          own                          server       administrator no    size   logged  no     never    none
""")
"""CQS's own, which are called as actions of SQS."""
SQS = _OF_AWS | EXTENSIONS
SNS = parse_table("""
action                    permission resource     role      grant admit effect  create repeat   route
Publish                   own        topic        operator  yes   size  partial no     never    none
PublishBatch              Publish    topic        operator  yes   size  partial no     never    none
CreateTopic               own        new_topic    operator  no    size  logged  no     commands none
DeleteTopic               own        topic        operator  yes   size  logged  no     never    none
ListTopics                own        account      read_only no    size  read    no     always   none
GetTopicAttributes        own        topic        read_only yes   size  read    no     always   none
SetTopicAttributes        own        topic        operator  yes   size  logged  no     always   none
TagResource               own        topic        operator  no    size  logged  no     never    none
UntagResource             own        topic        operator  no    size  logged  no     commands none
ListTagsForResource       own        topic        read_only yes   size  read    no     always   none
AddPermission             own        topic        operator  yes   size  logged  no     never    none
RemovePermission          own        topic        operator  yes   size  logged  no     never    none
Subscribe                 own        topic        operator  yes   size  logged  no     commands none
ConfirmSubscription       own        token        read_only no    size  logged  no     never    none
Unsubscribe               own        subscription operator  no    size  logged  no     never    none
ListSubscriptions         own        account      read_only no    size  read    no     always   none
ListSubscriptionsByTopic  own        topic        read_only yes   size  read    no     always   none
GetSubscriptionAttributes own        subscription read_only no    size  read    no     always   none
SetSubscriptionAttributes own        subscription operator  no    size  logged  no     always   none
""")
STS = parse_table("""
action            permission resource role      grant admit effect create repeat route
GetCallerIdentity own        none     read_only no    size  read   no     always none
""")
ACTIONS = STS | SNS | SQS
"""By name alone. Rows of one name differ only in `resource` and `is_grantable`; this has that of SQS."""
AWS_ACTIONS = {"sqs": _OF_AWS, "sns": SNS}
UNRESTRICTED = frozenset({"HealthCheck", "DescribeCluster", "GetCallerIdentity", "ConfirmSubscription"})
"""A user's policy has no say in these."""
_COUNTS_AS = {
    "PopMessages": ("sqs:ReceiveMessage", "sqs:DeleteMessage"),
    "PeekMessages": ("sqs:ReceiveMessage",),
    "GetMessage": ("sqs:ReceiveMessage",),
    "ResendMessage": ("sqs:ReceiveMessage",),
    "ChangeMessages": ("sqs:ReceiveMessage",),
    "ChangeLeases": ("sqs:ReceiveMessage",),
    "ImportMessages": ("sqs:SendMessage",),
    "CancelMessages": ("sqs:DeleteMessage",),
    "ListTenants": ("sqs:GetQueueAttributes",),
    "ListZones": ("sqs:GetQueueAttributes",),
    "DescribeShards": ("sqs:GetQueueAttributes",),
    "GetNodeStatistics": ("sqs:GetQueueAttributes",),
    "SetTenant": ("sqs:SetQueueAttributes",),
    "PurgeZone": ("sqs:PurgeQueue",),
    "PeekKeptCopies": ("sns:Subscribe",),
    "RedriveSubscription": ("sns:Subscribe", "sns:Publish"),
    "PurgeKeptCopies": ("sns:Subscribe", "sns:Unsubscribe"),
}
"""A user's policy names only AWS's actions. An extension that is missing here is refused to every user with one."""
_RANKS = {Role.READ_ONLY: 0, Role.OPERATOR: 1, Role.ADMINISTRATOR: 2}


def is_in_role(role: Role, action: str) -> bool:
    return _RANKS[role] >= _RANKS[ACTIONS[action].role]


def list_needed(action: str, service: str = "") -> tuple[str, ...]:
    """What a user's policy must allow on the action's main resource; nothing = no policy can allow it. `service` tells
    apart the actions that SQS and SNS both have."""
    permission = ACTIONS[action].permission
    if permission in EXTENSIONS:
        return _COUNTS_AS.get(permission, ())
    return tuple(
        f"{one}:{permission}" for one, rows in AWS_ACTIONS.items() if permission in rows and service in ("", one)
    )
