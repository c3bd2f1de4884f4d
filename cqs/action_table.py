"""What the server, the client and the console know of each API action: one row each, with the columns of `Action`.

No column has a default, and nothing follows from a name. A row that lacks a cell, or has an unknown word, fails the
import. `cqs.api.operations` joins each row with its code.
"""

from __future__ import annotations

from typing import Literal

import msgspec

from cqs.identity import Role


class Action(msgspec.Struct, frozen=True):
    """Describes how one API action is authorized, admitted, routed and retried."""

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
    `logged`: the change log records it. After StoreUnavailable or Deposed, only the first two surely had no effect,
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
    short_form: Literal["send", "receive", "create", "publish", "find", "list", "none"]
    """The short form of a user's policy, such as `--send`, that names it. Every form of its service names those with
    `find` for its resources, and that with `list` for all. These cells and their order make a stored text, on which
    all versions must agree, so a new row has `none`."""
    user_policy: str
    """What a user's policy, which names only AWS's actions, must allow. `same`: its `permission`. An extension has the
    actions that it counts as, joined by `+`. `exempt`: the policy has no say. `refused`: no policy can allow it."""

    @property
    def permission(self) -> str:
        """Returns the name under which it is allowed or refused."""
        return self.permissions[0] if len(self.permissions) == 1 else self.name


def parse_table(text: str) -> dict[str, Action]:
    """Returns the rows below the heading, by name. Raises ValueError."""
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
action                       permission              resource  role      grant admit  effect create repeat   route short   user_policy
SendMessage                  own                     queue     operator  yes   size   atomic yes    fifo     send  send    same
ReceiveMessage               own                     queue     operator  yes   poll   atomic yes    always   queue receive same
DeleteMessage                own                     queue     operator  yes   urgent atomic no     always   queue receive same
SendMessageBatch             SendMessage             queue     operator  yes   size   atomic yes    fifo     send  none    same
DeleteMessageBatch           DeleteMessage           queue     operator  yes   urgent atomic no     always   queue none    same
ChangeMessageVisibilityBatch ChangeMessageVisibility queue     operator  yes   urgent atomic no     always   queue none    same
ChangeMessageVisibility      own                     queue     operator  yes   urgent atomic no     always   queue receive same
CreateQueue                  own                     new_queue operator  no    size   logged no     always   none  create  same
ListQueues                   own                     account   read_only no    size   read   no     always   none  list    same
GetQueueUrl                  own                     queue     read_only yes   size   read   yes    always   none  find    same
GetQueueAttributes           own                     queue     read_only yes   size   read   yes    always   none  find    same
SetQueueAttributes           own                     queue     operator  no    size   logged yes    always   none  none    same
ListDeadLetterSourceQueues   own                     queue     read_only yes   size   read   no     always   none  none    same
PurgeQueue                   own                     queue     operator  yes   size   logged no     never    none  none    same
DeleteQueue                  own                     queue     operator  no    size   logged no     never    none  none    same
TagQueue                     own                     queue     operator  no    size   logged no     always   none  none    same
UntagQueue                   own                     queue     operator  no    size   logged no     always   none  none    same
ListQueueTags                own                     queue     read_only no    size   read   no     always   none  find    same
AddPermission                own                     queue     operator  no    size   logged no     never    none  none    same
RemovePermission             own                     queue     operator  no    size   logged no     never    none  none    same
StartMessageMoveTask         own                     queue     operator  no    size   logged no     commands none  none    same
CancelMessageMoveTask        own                     queue     operator  no    size   logged no     never    none  none    same
ListMessageMoveTasks         own                     queue     read_only no    size   read   no     always   none  none    same
""")  # noqa: E501
EXTENSIONS = parse_table("""
action              permission                   resource     role          grant admit  effect  create repeat   route short user_policy
PopMessages         ReceiveMessage+DeleteMessage queue        operator      yes   poll   atomic  no     never    queue none  ReceiveMessage+DeleteMessage
PeekMessages        own+ReceiveMessage           queue        read_only     yes   page   read    no     always   none  none  ReceiveMessage
GetMessage          own+ReceiveMessage           queue        read_only     yes   page   read    no     always   none  none  ReceiveMessage
ResendMessage       own+ReceiveMessage           queue        operator      yes   page   partial no     never    none  none  ReceiveMessage
ChangeMessages      own                          queue        operator      no    page   logged  no     never    none  none  ReceiveMessage
ImportMessages      own                          queue        operator      no    size   partial no     never    none  none  SendMessage
ContinueImport      ImportMessages               queue        operator      no    size   partial no     always   none  none  SendMessage
ExportMessages      PeekMessages                 queue        read_only     yes   page   read    no     always   none  none  ReceiveMessage
ChangeLeases        own                          queue        operator      yes   urgent partial no     never    queue none  ReceiveMessage
CancelMessages      own                          queue        operator      no    size   partial no     commands none  none  DeleteMessage
ListTenants         own                          queue        read_only     no    size   read    no     always   none  none  GetQueueAttributes
ListZones           own                          queue        read_only     no    size   read    no     always   none  none  GetQueueAttributes
SetTenant           own                          queue        operator      no    size   logged  no     always   none  none  SetQueueAttributes
PurgeZone           own                          queue        operator      no    size   logged  no     never    none  none  PurgeQueue
PauseQueue          own+SetQueueAttributes       queue        operator      no    urgent logged  no     always   none  none  SetQueueAttributes
ResumeQueue         own+SetQueueAttributes       queue        operator      no    urgent logged  no     always   none  none  SetQueueAttributes
DescribeShards      own                          queue        read_only     no    size   read    no     always   none  none  GetQueueAttributes
PeekKeptCopies      own                          subscription read_only     no    page   read    no     always   none  none  Subscribe
RedriveSubscription own                          subscription operator      no    size   logged  no     never    none  none  Subscribe+Publish
PurgeKeptCopies     own                          subscription operator      no    size   logged  no     never    none  none  Subscribe+Unsubscribe
ListWebhooks        own                          topic        read_only     no    size   read    no     always   none  none  ListSubscriptionsByTopic
HealthCheck         own                          account      read_only     no    urgent read    no     always   none  none  exempt
GetNodeStatistics   own                          account      read_only     no    size   read    no     always   none  none  GetQueueAttributes
DrainNode           own                          server       operator      no    urgent logged  no     always   none  none  refused
DescribeCluster     own                          account      read_only     no    size   read    no     always   none  none  exempt
ListRedisServers    own                          server       administrator no    size   read    no     always   none  none  refused
AddRedisServer      own                          server       administrator no    size   logged  no     never    none  none  refused
RemoveRedisServer   own                          server       administrator no    size   logged  no     never    none  none  refused
ListUsers           own                          user         administrator no    size   read    no     always   none  none  refused
AddUser             own                          user         administrator no    size   logged  no     never    none  none  refused
SetPassword         own                          user         administrator no    size   logged  no     always   none  none  refused
SetRole             own                          user         administrator no    size   logged  no     always   none  none  refused
AddRestrictedUser   own                          user         administrator no    size   logged  no     never    none  none  refused
SetUserPolicy       own                          user         administrator no    size   logged  no     always   none  none  refused
CheckAccess         own                          user         administrator no    size   read    no     always   none  none  refused
SetUserEnabled      own                          user         administrator no    size   logged  no     always   none  none  refused
DropUser            own                          user         administrator no    size   logged  no     never    none  none  refused
AddKey              own                          user         administrator no    size   logged  no     never    none  none  refused
SetKeyEnabled       own                          user         administrator no    size   logged  no     always   none  none  refused
DropKey             own                          user         administrator no    size   logged  no     never    none  none  refused
ResealKeys          own                          server       administrator no    size   logged  no     never    none  none  refused
""")  # noqa: E501
"""CQS's own, which are called as actions of SQS."""
SQS = _OF_AWS | EXTENSIONS
SNS = parse_table("""
action                    permission resource     role      grant admit effect  create repeat   route short   user_policy
Publish                   own        topic        operator  yes   size  partial no     never    none  publish same
PublishBatch              Publish    topic        operator  yes   size  partial no     never    none  none    same
CreateTopic               own        new_topic    operator  no    size  logged  no     commands none  none    same
DeleteTopic               own        topic        operator  yes   size  logged  no     never    none  none    same
ListTopics                own        account      read_only no    size  read    no     always   none  list    same
GetTopicAttributes        own        topic        read_only yes   size  read    no     always   none  find    same
SetTopicAttributes        own        topic        operator  yes   size  logged  no     always   none  none    same
TagResource               own        topic        operator  no    size  logged  no     never    none  none    same
UntagResource             own        topic        operator  no    size  logged  no     commands none  none    same
ListTagsForResource       own        topic        read_only yes   size  read    no     always   none  none    same
AddPermission             own        topic        operator  yes   size  logged  no     never    none  none    same
RemovePermission          own        topic        operator  yes   size  logged  no     never    none  none    same
Subscribe                 own        topic        operator  yes   size  logged  no     commands none  none    same
ConfirmSubscription       own        token        read_only no    size  logged  no     never    none  none    exempt
Unsubscribe               own        subscription operator  no    size  logged  no     never    none  none    same
ListSubscriptions         own        account      read_only no    size  read    no     always   none  none    same
ListSubscriptionsByTopic  own        topic        read_only yes   size  read    no     always   none  none    same
GetSubscriptionAttributes own        subscription read_only no    size  read    no     always   none  none    same
SetSubscriptionAttributes own        subscription operator  no    size  logged  no     always   none  none    same
""")  # noqa: E501
STS = parse_table("""
action            permission resource role      grant admit effect create repeat route short user_policy
GetCallerIdentity own        none     read_only no    size  read   no     always none  none  exempt
""")
ACTIONS = STS | SNS | SQS
"""By name alone. Rows of one name differ only in `resource` and `is_grantable`; this has that of SQS."""
AWS_ACTIONS = {"sqs": _OF_AWS, "sns": SNS}
UNRESTRICTED = frozenset(name for name, row in ACTIONS.items() if row.user_policy == "exempt")
_RANKS = {Role.READ_ONLY: 0, Role.OPERATOR: 1, Role.ADMINISTRATOR: 2}


def is_in_role(role: Role, action: str) -> bool:
    """Returns whether the role ranks at least as high as the one that the action needs."""
    return _RANKS[role] >= _RANKS[ACTIONS[action].role]


def list_needed(action: str, service: str = "") -> tuple[str, ...]:
    """Returns what a user's policy must allow on the action's main resource, or nothing if no policy can allow it.
    `service` tells apart the actions that SQS and SNS both have."""
    row = ACTIONS[action]
    if action in EXTENSIONS:
        names, service = row.user_policy.split("+"), ""
    else:
        names = [row.permission]
    return tuple(
        f"{one}:{name}" for name in names for one, rows in AWS_ACTIONS.items() if name in rows and service in ("", one)
    )
