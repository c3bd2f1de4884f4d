"""The actions in policies and roles. A batch needs the permission of its single form, as on AWS."""

from __future__ import annotations

from cqs.identity import Role

PERMISSION_OF_BATCH = {
    "SendMessageBatch": "SendMessage",
    "DeleteMessageBatch": "DeleteMessage",
    "ChangeMessageVisibilityBatch": "ChangeMessageVisibility",
    "PublishBatch": "Publish",
    "ExportMessages": "PeekMessages",
    "ContinueImport": "ImportMessages",
}
"""Actions that are another form of one with a permission."""
COMBINED = {"PopMessages": ("ReceiveMessage", "DeleteMessage")}
"""Actions without a permission of their own, and those that they need."""
_ON_SERVER = frozenset({"AddRedisServer", "ListRedisServers", "RemoveRedisServer", "ResealKeys"})
"""Whoever adds a Redis server makes the nodes send it their password and their messages."""
ADMINISTRATOR_ONLY = _ON_SERVER | {
    *("ListUsers", "AddUser", "SetPassword", "SetRole", "SetUserEnabled", "DropUser"),
    *("AddKey", "SetKeyEnabled", "DropKey"),
}
OWNER_ONLY = ADMINISTRATOR_ONLY | frozenset(
    {
        "AddPermission",
        "CancelMessageMoveTask",
        "CancelMessages",
        "ChangeMessages",
        "CreateQueue",
        "DeleteQueue",
        "DescribeCluster",
        "DescribeShards",
        "DrainNode",
        "GetNodeStatistics",
        "HealthCheck",
        "ImportMessages",
        "ListMessageMoveTasks",
        "ListQueueTags",
        "ListQueues",
        "ListTenants",
        "ListZones",
        "PeekKeptCopies",
        "PurgeKeptCopies",
        "PurgeZone",
        "RedriveSubscription",
        "RemovePermission",
        "SetQueueAttributes",
        "SetTenant",
        "StartMessageMoveTask",
        "TagQueue",
        "UntagQueue",
    }
)
"""Can't be granted to other accounts by any policy (on SQS, and actions on the server)."""
SERVER_ACTIONS = _ON_SERVER | {"DrainNode"}
"""Only for users of the server's own account."""
GRANTABLE = frozenset(
    {
        "ChangeLeases",
        "ChangeMessageVisibility",
        "DeleteMessage",
        "GetMessage",
        "GetQueueAttributes",
        "GetQueueUrl",
        "ListDeadLetterSourceQueues",
        "PeekMessages",
        "PurgeQueue",
        "ReceiveMessage",
        "ResendMessage",
        "SendMessage",
    }
)
ALL = OWNER_ONLY | GRANTABLE
READS_BODIES = frozenset({"GetMessage", "PeekMessages", "ResendMessage"})
"""Show a body without receiving it, or copy it to where it can be read: a policy must admit ReceiveMessage, too."""
_READING = frozenset(
    {
        "DescribeCluster",
        "DescribeShards",
        "GetMessage",
        "GetNodeStatistics",
        "GetQueueAttributes",
        "GetQueueUrl",
        "GetSubscriptionAttributes",
        "GetTopicAttributes",
        "HealthCheck",
        "ListDeadLetterSourceQueues",
        "ListMessageMoveTasks",
        "ListQueueTags",
        "ListQueues",
        "ListSubscriptions",
        "ListSubscriptionsByTopic",
        "ListTagsForResource",
        "ListTenants",
        "ListTopics",
        "ListZones",
        "PeekKeptCopies",
        "PeekMessages",
    }
)


def to_permission(action: str) -> str:
    """The permission that an action needs."""
    return PERMISSION_OF_BATCH.get(action, action)


def required_permissions(permission: str) -> tuple[str, ...]:
    """What a queue's policy must admit for it. The role need not: a read-only user may peek, but not receive."""
    if permission in READS_BODIES:
        return permission, "ReceiveMessage"
    return COMBINED.get(permission, (permission,))


def is_in_role(role: Role, permission: str) -> bool:
    """Whether the role includes it. ReceiveMessage is not read-only: it hides messages and counts receives."""
    if permission in ADMINISTRATOR_ONLY:
        return role is Role.ADMINISTRATOR
    return role is not Role.READ_ONLY or to_permission(permission) in _READING
