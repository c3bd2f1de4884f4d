"""Joins each API action's row in `cqs.model.action_table` with the function that performs it. The function's
annotations give the types of the request and result (its shapes), from which the wire formats derive. The actions that
carry messages have a verb instead of a function (`cqs.api.verbs`).

ALL has SQS's actions, SNS those of topics. EXTENSIONS has CQS's own, which a non-strict server answers over the JSON
protocol and no SDK can call by accident. ListQueues is among them because it has one additional member; without it, it
behaves as on AWS.
"""

from collections.abc import Awaitable, Callable, Mapping
from functools import cached_property, lru_cache, wraps
from typing import Any, get_type_hints

import msgspec

from cqs.api.actions import (
    cluster,
    consumers,
    elasticmq,
    exports,
    extensions,
    identities,
    imports,
    localstack,
    move_tasks,
    pause,
    permissions,
    pools,
    queues,
    redis_servers,
    shards,
    sts,
    tags,
)
from cqs.api.actions.sns import history, kept, subscriptions, topics
from cqs.api.call import Verb
from cqs.api.context import Context
from cqs.api.verbs import delete, publish, receive, send, visibility
from cqs.model import action_table
from cqs.model.action_table import Action
from cqs.shapes import batches, messages
from cqs.shapes.extensions import PopMessagesRequest
from cqs.shapes.shape import Shape
from cqs.shapes.topics import PublishBatchInput, PublishBatchResponse, PublishInput, PublishResponse
from cqs.shapes.visibility import ChangeMessageVisibilityRequest

TARGET_PREFIX = "AmazonSQS."
_REMEMBERED_MAX, SHORT_BYTES_MAX = 1_024, 1_024
Act = Callable[[Any, Any], Awaitable[Shape | None]]


class Operation(msgspec.Struct, frozen=True, dict=True):
    """Describes one action: how its input is decoded, and the function or the verb that performs it."""

    name: str
    action: Action
    input: type[Shape]
    output: type[Shape] | None
    act: Act | Verb

    @cached_property
    def decode(self) -> Callable[[bytes], Shape]:
        """Decodes its input from JSON."""
        return msgspec.json.Decoder(self.input).decode

    @cached_property
    def decode_loosely(self) -> Callable[[bytes], Shape]:
        """Decodes as `decode` does, but reads `5.0` and `"5"` as 5."""
        return msgspec.json.Decoder(self.input, strict=False).decode

    @cached_property
    def decode_short(self) -> Callable[[bytes], Shape]:
        """Decodes a body of at most SHORT_BYTES_MAX. A consumer sends the same receive again and again, so receives
        are remembered."""
        return lru_cache(_REMEMBERED_MAX)(self.decode) if self.action.admission == "poll" else self.decode


def name_action(act: Act) -> str:
    """Returns the name of a function's action: `send_message` gives "SendMessage"."""
    return "".join(word.capitalize() for word in act.__name__.split("_"))


def _with_recording(name: str, act: Act) -> Act:
    """Wraps an action so that it writes its calls to the change log, except refused ones, with which any caller could
    flood it. An action notes nothing itself if it writes a queue, a topic, a user or a key, since those writes do
    (`cqs.telemetry.changes.notes`)."""

    @wraps(act)
    async def record(context: Context, request: Shape) -> Shape | None:
        return await context.record(name, act(context, request))

    return record


def define(act: Act, table: Mapping[str, Action] = action_table.SQS, name: str = "") -> Operation:
    """Builds the operation of a function. Its input and output come from the signature, and so does its name unless
    that is given. Raises LookupError."""
    name = name or name_action(act)
    if name not in table:
        raise LookupError(f"{name} has no row: add one to its family's table in cqs/model/action_table.py.")
    hints = get_type_hints(act)
    output = hints["return"]
    return Operation(
        name=name,
        action=table[name],
        input=hints["request"],
        output=None if output is type(None) else output,
        act=_with_recording(name, act) if table[name].effect == "logged" else act,
    )


def _define_verb(name: str, verb: Verb, given: type[Shape], output: type[Shape] | None = None) -> Operation:
    return Operation(name, action_table.ACTIONS[name], given, output, verb)


ALL: tuple[Operation, ...] = (
    _define_verb("SendMessage", send.SEND, messages.SendMessageRequest, messages.SendMessageResult),
    _define_verb("ReceiveMessage", receive.RECEIVE, messages.ReceiveMessageRequest, messages.ReceiveMessageResult),
    _define_verb("DeleteMessage", delete.DELETE, messages.DeleteMessageRequest),
    _define_verb("SendMessageBatch", send.SEND_BATCH, batches.SendMessageBatchRequest, batches.SendMessageBatchResult),
    _define_verb(
        "DeleteMessageBatch", delete.DELETE_BATCH, batches.DeleteMessageBatchRequest, batches.DeleteMessageBatchResult
    ),
    _define_verb(
        "ChangeMessageVisibilityBatch",
        visibility.CHANGE_BATCH,
        batches.ChangeMessageVisibilityBatchRequest,
        batches.ChangeMessageVisibilityBatchResult,
    ),
    _define_verb("ChangeMessageVisibility", visibility.CHANGE, ChangeMessageVisibilityRequest),
    define(queues.create_queue),
    define(queues.list_queues),
    define(queues.get_queue_url),
    define(queues.get_queue_attributes),
    define(queues.set_queue_attributes),
    define(queues.list_dead_letter_source_queues),
    define(queues.purge_queue),
    define(queues.delete_queue),
    define(tags.tag_queue),
    define(tags.untag_queue),
    define(tags.list_queue_tags),
    define(permissions.add_permission),
    define(permissions.remove_permission),
    define(move_tasks.start_message_move_task),
    define(move_tasks.cancel_message_move_task),
    define(move_tasks.list_message_move_tasks),
)
BY_NAME = {operation.name: operation for operation in ALL}
BY_TARGET = {(TARGET_PREFIX + operation.name).encode(): operation for operation in ALL}

_SNS_ACTS = (
    topics.create_topic,
    topics.delete_topic,
    topics.list_topics,
    topics.get_topic_attributes,
    topics.set_topic_attributes,
    topics.tag_resource,
    topics.untag_resource,
    topics.list_tags_for_resource,
    topics.add_permission,
    topics.remove_permission,
    subscriptions.subscribe,
    subscriptions.confirm_subscription,
    subscriptions.unsubscribe,
    subscriptions.list_subscriptions,
    subscriptions.list_subscriptions_by_topic,
    subscriptions.get_subscription_attributes,
    subscriptions.set_subscription_attributes,
)
SNS: tuple[Operation, ...] = (
    _define_verb("Publish", publish.PUBLISH, PublishInput, PublishResponse),
    _define_verb("PublishBatch", publish.PUBLISH_BATCH, PublishBatchInput, PublishBatchResponse),
    *(define(act, action_table.SNS) for act in _SNS_ACTS),
)
SNS_BY_NAME = {operation.name: operation for operation in SNS}

STS = tuple(define(act, action_table.STS) for act in (sts.get_caller_identity, sts.assume_role_with_web_identity))

# The routes of other local servers. Each is authorized, admitted and counted as the action whose name it has.
LIST_MESSAGES = define(localstack.list_messages, name="PeekMessages")
COUNT_QUEUES = define(elasticmq.count_queues, name="ListQueues")
DESCRIBE_QUEUE = define(elasticmq.describe_queue, name="GetQueueAttributes")

EXTENSIONS: tuple[Operation, ...] = (
    _define_verb("PopMessages", receive.RECEIVE, PopMessagesRequest, messages.ReceiveMessageResult),
    define(extensions.peek_messages),
    define(extensions.get_message),
    define(extensions.resend_message),
    define(move_tasks.redrive_messages),
    define(extensions.change_messages),
    define(imports.import_messages),
    define(imports.continue_import),
    define(exports.export_messages),
    define(pools.change_leases),
    define(pools.cancel_messages),
    define(pools.list_tenants),
    define(pools.list_zones),
    define(pools.set_tenant),
    define(pause.pause_queue),
    define(pause.resume_queue),
    define(pools.purge_zone),
    define(shards.describe_shards),
    define(consumers.list_consumers),
    define(kept.peek_kept_copies),
    define(kept.redrive_subscription),
    define(kept.purge_kept_copies),
    define(kept.list_webhooks),
    define(history.describe_history),
    define(history.peek_history),
    define(history.replay_history),
    define(extensions.health_check),
    define(extensions.get_node_statistics),
    define(extensions.drain_node),
    define(cluster.describe_cluster),
    define(redis_servers.list_redis_servers),
    define(redis_servers.add_redis_server),
    define(redis_servers.remove_redis_server),
    *(define(sts.refuse_lasting_access(identities.for_requests(act))) for act in identities.ALL),
    define(extensions.list_queues),
    define(pause.get_queue_attributes),
)
EXTENDED: Mapping[bytes, Operation] = {
    **BY_TARGET,
    **{(TARGET_PREFIX + operation.name).encode(): operation for operation in EXTENSIONS},
}
