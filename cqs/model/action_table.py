"""The table of API actions, from which the server, the client and the console learn how to treat each action. An action
has one row, whose columns are the fields of `Action`.

No column has a default, and nothing follows from a name. A row that lacks a cell, or has an unknown word, fails the
import. `cqs.api.operations` joins each row with its code.
"""

from typing import Literal

import msgspec

from cqs.model.identity import Role


class Action(msgspec.Struct, frozen=True):
    """Describes how one API action is authorized, admitted, routed and retried."""

    name: str
    permissions: tuple[str, ...]
    """The permissions that a policy must admit; in the table, `own` stands for the action's name. A variant of another
    action, such as a batch, has only that action's name. An action that copies a body, or shows it without receiving
    it, needs ReceiveMessage too."""
    resource: Literal[
        "queue", "new_queue", "topic", "new_topic", "subscription", "user", "account", "server", "token", "none"
    ]
    """The resource on which the call is authorized; the action's code checks any further queue or topic. A `new_…`
    resource need not exist. `user` means users and keys, and `account` the caller's whole account. `server` admits only
    users of the server's own account. With `token`, a token in the request takes the place of a signature. `none`
    admits any authenticated caller."""
    role: Role
    """The lowest role that may call the action. A receive is not read-only: it hides messages and counts."""
    is_grantable: bool
    """Whether the resource's policy can allow it to another account."""
    admission: Literal["urgent", "poll", "page", "size"]
    """The memory that the call reserves: none if it is `urgent`, room for the messages of a `poll` or a `page`, or its
    request's `size` (`cqs.api.admission`). A `poll` is also dropped when its client leaves."""
    effect: Literal["read", "atomic", "partial", "logged"]
    """The kind of change that the action makes. A `read` changes nothing. `atomic` and `partial` actions change
    messages, which the event journal records. The change log records `logged` actions. After StoreUnavailable or
    Deposed, only `read` and `atomic` calls surely had no effect, so a server of a pair forwards no others."""
    creates_queue: bool
    """Whether it creates its queue, if that is missing and `auto_create` is on."""
    repeat: Literal["always", "fifo", "commands", "never"]
    """Whether a client may repeat a call whose outcome it does not know. `fifo` allows that on a FIFO queue, which
    drops the second copy. `commands` allows it only to the `cqs` commands, for which it is harmless: they cancel by id,
    and a queue has one move task at a time. The messages of a lost receive return after their visibility timeout."""
    route: Literal["send", "queue", "none"]
    """Where a client that bypasses the load balancer (zero hop) sends the call: to its node for sends, to the queue's
    node, or with `none` to the configured endpoint. `none` is for actions that are rare, concern the node called, or
    return URLs with its host."""
    short_form: Literal["send", "receive", "create", "publish", "find", "list", "none"]
    """The shorthand for a user's policy, such as `--send`, that allows this action. Every shorthand also allows its
    service's `find` actions on its own resources, and the `list` action on all. These cells and their order make a
    stored text, on which all versions must agree, so a new row has `none`."""
    user_policy: str
    """The AWS actions that a user's own policy must allow, since it can name no others. `same` means this row's
    `permission`. An extension lists the actions that it counts as, joined by `+`. `exempt` means that the policy is not
    asked, and `refused` that no policy can allow the action."""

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
RedriveMessages     own+StartMessageMoveTask     queue        operator      no    page   logged  no     commands none  none  StartMessageMoveTask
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
ListConsumers       own                          queue        read_only     no    size   read    no     always   none  none  GetQueueAttributes
PeekKeptCopies      own                          subscription read_only     no    page   read    no     always   none  none  Subscribe
RedriveSubscription own                          subscription operator      no    size   logged  no     never    none  none  Subscribe+Publish
PurgeKeptCopies     own                          subscription operator      no    size   logged  no     never    none  none  Subscribe+Unsubscribe
ListWebhooks        own                          topic        read_only     no    size   read    no     always   none  none  ListSubscriptionsByTopic
DescribeHistory     own                          topic        read_only     no    size   read    no     always   none  none  GetTopicAttributes
PeekHistory         own                          topic        operator      no    page   read    no     always   none  none  Subscribe
ReplayHistory       own                          subscription operator      no    page   logged  no     never    none  none  Subscribe+Publish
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
AddTrust            own                          user         administrator no    size   logged  no     always   none  none  refused
DropTrust           own                          user         administrator no    size   logged  no     never    none  none  refused
ResealKeys          own                          server       administrator no    size   logged  no     never    none  none  refused
""")  # noqa: E501
"""The actions that CQS adds. Clients call them as if they were actions of SQS."""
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
action                    permission resource role      grant admit effect create repeat route short user_policy
GetCallerIdentity         own        none     read_only no    size  read   no     always none  none  exempt
AssumeRoleWithWebIdentity own        token    read_only no    size  read   no     always none  none  exempt
""")
ACTIONS = STS | SNS | SQS
"""All actions by name. Where SQS and SNS share a name, this has SQS's row; the two differ only in `resource` and
`is_grantable`."""
AWS_ACTIONS = {"sqs": _OF_AWS, "sns": SNS}
UNRESTRICTED = frozenset(name for name, row in ACTIONS.items() if row.user_policy == "exempt")
"""The names of the actions that a user's own policy can't forbid."""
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
