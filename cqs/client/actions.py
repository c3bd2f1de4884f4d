"""The methods that `Client` and `AsyncClient` share, written once as coroutines. All raise CallFailed. A failed call is
"in doubt" if the server may have carried it out.

A method is named like its action, and its parameters like the action's members. The everyday ones are written out and
return plain values. The others are derived from the request types in `cqs.shapes`: they take keywords, and return the
response.
"""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, Concatenate, Literal

import msgspec

from cqs.client.batching import CALLS_MAX, BatchAction, BatchCaller, BatchResult
from cqs.client.caller import is_repeatable
from cqs.client.errors import CallFailed
from cqs.client.wire import encode_members
from cqs.model.limits import BATCH_ENTRIES_MAX, LIST_RESULTS_MAX
from cqs.model.queue import is_fifo_url, name_of_arn
from cqs.shapes import (
    batches,
    cluster,
    consumers,
    extensions,
    history,
    identities,
    kept,
    move_tasks,
    pause,
    permissions,
    pools,
    queues,
    redis_servers,
    shards,
    tags,
    transfer,
)
from cqs.shapes.messages import Message, MessageAttributeValue, ReceiveMessageResult
from cqs.shapes.shape import Output, Shape

_POOL_ENTRIES_MAX = 100
_SEND = BatchAction("SendMessageBatch", BatchResult[pools.SentEntry], BATCH_ENTRIES_MAX, CALLS_MAX)
_SEND_IN_ORDER = BatchAction(_SEND.name, _SEND.result, BATCH_ENTRIES_MAX, 1)
_DELETE = BatchAction(
    "DeleteMessageBatch", BatchResult[batches.DeleteMessageBatchResultEntry], BATCH_ENTRIES_MAX, CALLS_MAX
)
_CHANGE_VISIBILITY = BatchAction(
    "ChangeMessageVisibilityBatch", BatchResult[batches.ChangeMessageVisibilityBatchResultEntry], BATCH_ENTRIES_MAX, 1
)
_CHANGE_LEASE = BatchAction("ChangeLeases", BatchResult[pools.ChangeLeasesResultEntry], _POOL_ENTRIES_MAX, 1)
_CANCEL = BatchAction("CancelMessages", BatchResult[pools.CancelMessagesResultEntry], _POOL_ENTRIES_MAX, 1)


def _derive[**P, T](
    request: Callable[P, Shape], result: type[T]
) -> Callable[Concatenate[Actions, P], Coroutine[Any, Any, T]]:
    """Returns the method of the action whose input is `request`."""
    action = request.__name__.removesuffix("Request")

    async def method(self: Actions, /, *args: P.args, **members: P.kwargs) -> T:
        return await self._call(action, result, msgspec.to_builtins(request(*args, **members)))

    method.__doc__ = f"Calls {action}; the keywords are the fields of `{request.__module__}.{request.__name__}`."
    return method


class Actions(BatchCaller):
    """Offers the server's actions as coroutines. The async and the blocking client supply the I/O."""

    async def call(self, /, action: str, *, wait_s: float = 0, **members: object) -> dict[str, Any]:
        """Calls any action, and returns the response as decoded JSON. Members are named as SQS spells them, such as
        `QueueUrl`, and are not sent if they are None. `wait_s` is added to the timeout. The call is never batched with
        others."""
        return await self._call(action, dict[str, Any], members, wait_s)

    async def _call[T](self, action: str, result: type[T], members: Mapping[str, object], wait_s: float = 0) -> T:
        may_repeat, queue_url = is_repeatable(action, members), str(members.get("QueueUrl", ""))
        return await self._request(
            action, queue_url, encode_members(members), result, may_repeat=may_repeat, wait_s=wait_s
        )

    async def send_message(
        self,
        queue_url: str,
        message_body: str,
        *,
        delay_seconds: int | None = None,
        message_attributes: Mapping[str, MessageAttributeValue] | None = None,
        message_system_attributes: Mapping[str, MessageAttributeValue] | None = None,
        message_group_id: str | None = None,
        message_deduplication_id: str | None = None,
    ) -> pools.SentEntry:
        """Sends one message, and returns the server's result with its id. Concurrent calls are sent as one batch.
        Messages reach a FIFO queue in the order of the calls."""
        members = {
            "MessageBody": message_body or "",
            "DelaySeconds": delay_seconds,
            "MessageAttributes": dict(message_attributes) if message_attributes else None,
            "MessageSystemAttributes": dict(message_system_attributes) if message_system_attributes else None,
            "MessageGroupId": message_group_id,
            "MessageDeduplicationId": message_deduplication_id,
        }
        is_fifo = is_fifo_url(queue_url)
        action = _SEND_IN_ORDER if is_fifo else _SEND
        return await self._gather(action, queue_url, encode_members(members), may_repeat=is_fifo)

    async def receive_message(
        self,
        queue_url: str,
        *,
        max_number_of_messages: int | None = None,
        wait_time_seconds: int | None = None,
        visibility_timeout: int | None = None,
        message_system_attribute_names: Sequence[str] | None = None,
        message_attribute_names: Sequence[str] | None = None,
        receive_request_attempt_id: str | None = None,
    ) -> list[Message]:
        """Receives messages, which then stay hidden for the visibility timeout. Returns an empty list if none comes
        within the wait."""
        members = {
            "QueueUrl": queue_url,
            "MaxNumberOfMessages": max_number_of_messages,
            "WaitTimeSeconds": wait_time_seconds,
            "VisibilityTimeout": visibility_timeout,
            "MessageSystemAttributeNames": message_system_attribute_names,
            "MessageAttributeNames": message_attribute_names,
            "ReceiveRequestAttemptId": receive_request_attempt_id,
        }
        return (await self._call("ReceiveMessage", ReceiveMessageResult, members, wait_time_seconds or 0)).messages

    async def pop_messages(
        self,
        queue_url: str,
        *,
        max_number_of_messages: int | None = None,
        wait_time_seconds: int | None = None,
        message_system_attribute_names: Sequence[str] | None = None,
        message_attribute_names: Sequence[str] | None = None,
    ) -> list[Message]:
        """Receives and deletes in one call. A call in doubt is not repeated, and its messages may be lost."""
        members = {
            "QueueUrl": queue_url,
            "MaxNumberOfMessages": max_number_of_messages,
            "WaitTimeSeconds": wait_time_seconds,
            "MessageSystemAttributeNames": message_system_attribute_names,
            "MessageAttributeNames": message_attribute_names,
        }
        return (await self._call("PopMessages", ReceiveMessageResult, members, wait_time_seconds or 0)).messages

    async def delete_message(self, queue_url: str, receipt_handle: str) -> None:
        """Deletes a received message by its receipt handle. Concurrent calls are sent as one batch."""
        await self._gather(_DELETE, queue_url, encode_members({"ReceiptHandle": receipt_handle or ""}), may_repeat=True)

    async def change_message_visibility(self, queue_url: str, receipt_handle: str, visibility_timeout: int) -> None:
        """Hides a received message for `visibility_timeout` seconds from now. Concurrent calls are sent as one batch,
        in the order of the calls."""
        members = {"ReceiptHandle": receipt_handle or "", "VisibilityTimeout": visibility_timeout}
        await self._gather(_CHANGE_VISIBILITY, queue_url, encode_members(members), may_repeat=True)

    async def change_lease(
        self,
        queue_url: str,
        receipt_handle: str,
        change: Literal["extend", "complete", "requeue", "dead-letter"],
        *,
        milliseconds: int | None = None,
        count_attempt: bool | None = None,
        reason: str | None = None,
    ) -> pools.ChangeLeasesResultEntry:
        """Extends or ends the lease of a pool's message. Concurrent calls are sent as one ChangeLeases, in the order of
        the calls. A requeue or dead-letter that is in doubt is not repeated: it would be refused, or end the lease of
        the next receiver."""
        members = {
            "ReceiptHandle": receipt_handle or "",
            "Change": change,
            "Milliseconds": milliseconds,
            "CountAttempt": count_attempt,
            "Reason": reason,
        }
        may_repeat = change in ("extend", "complete")
        return await self._gather(_CHANGE_LEASE, queue_url, encode_members(members), may_repeat=may_repeat)

    async def cancel_message(
        self,
        queue_url: str,
        *,
        message_id: str | None = None,
        key: str | None = None,
        message_group_id: str | None = None,
        search: bool = False,
        plain_key: str | None = None,
        task: str | None = None,
    ) -> str:
        """Removes a waiting message from a pool, by its id or its key. Concurrent calls are sent as one CancelMessages.
        Returns "cancelled", "in_flight", "not_found", or "unknown" if a search has reached its limit."""
        if (message_id is None) == (key is None):
            raise TypeError("cancel_message() takes either message_id or key")
        members = {"MessageId": message_id, "Key": key, "MessageGroupId": message_group_id, "Search": search or None}
        members |= {"PlainKey": plain_key, "Task": task}
        return (await self._gather(_CANCEL, queue_url, encode_members(members), may_repeat=False)).outcome

    async def create_queue(
        self, queue_name: str, *, attributes: Mapping[str, str] | None = None, tags: Mapping[str, str] | None = None
    ) -> str:
        """Creates a queue, and returns its URL."""
        members = {"QueueName": queue_name, "Attributes": dict(attributes or {}), "tags": dict(tags or {}) or None}
        return (await self._call("CreateQueue", queues.CreateQueueResult, members)).queue_url

    async def get_queue_url(self, queue_name: str, *, queue_owner_aws_account_id: str | None = None) -> str:
        members = {"QueueName": queue_name, "QueueOwnerAWSAccountId": queue_owner_aws_account_id}
        return (await self._call("GetQueueUrl", queues.GetQueueUrlResult, members)).queue_url

    async def queue_url(self, name: str) -> str:
        """Returns the URL of the queue with this name or ARN; a URL is returned unchanged. If there is none, the error
        names the queue and says what to do."""
        if "/" in name:
            return name
        key = name_of_arn(name)
        owner, queue = (None, name) if key is None else (key.account, key.name)
        try:
            return await self.get_queue_url(queue, queue_owner_aws_account_id=owner)
        except CallFailed as error:
            if not error.is_not_found:
                raise
            raise error.hinted(f"{name!r}; `cqs ls` lists the queues, `cqs create` creates one") from error

    async def find_queue(self, name: str) -> str | None:
        """Returns a queue's URL as `queue_url` does, or None if there is no such queue."""
        try:
            return await self.queue_url(name)
        except CallFailed as error:
            if not error.is_not_found:
                raise
            return None

    async def queue_arn(self, name: str) -> str:
        """Returns the ARN of the queue with this name, URL or ARN."""
        return (await self.get_queue_attributes(await self.queue_url(name), ["QueueArn"]))["QueueArn"]

    async def list_queues(self, /, queue_name_prefix: str | None = None, **filters: object) -> list[str]:
        """Returns the URLs from all pages. `filters` are further members, by their wire names."""
        members = {"QueueNamePrefix": queue_name_prefix, "MaxResults": LIST_RESULTS_MAX, **filters}
        urls: list[str] = []
        while True:
            page = await self._call("ListQueues", queues.ListQueuesResult, members)
            urls += page.queue_urls
            if not page.next_token:
                return urls
            members["NextToken"] = page.next_token

    async def get_queue_attributes(self, queue_url: str, attribute_names: Sequence[str] = ("All",)) -> dict[str, str]:
        members = {"QueueUrl": queue_url, "AttributeNames": attribute_names}
        return (await self._call("GetQueueAttributes", queues.GetQueueAttributesResult, members)).attributes

    async def set_queue_attributes(self, queue_url: str, attributes: Mapping[str, str]) -> None:
        await self.call("SetQueueAttributes", QueueUrl=queue_url, Attributes=dict(attributes))

    async def list_queue_tags(self, queue_url: str) -> dict[str, str]:
        return (await self._call("ListQueueTags", tags.ListQueueTagsResult, {"QueueUrl": queue_url})).tags

    async def tag_queue(self, queue_url: str, tags: Mapping[str, str]) -> None:
        await self.call("TagQueue", QueueUrl=queue_url, Tags=dict(tags))

    async def untag_queue(self, queue_url: str, tag_keys: Sequence[str]) -> None:
        await self.call("UntagQueue", QueueUrl=queue_url, TagKeys=tag_keys)

    async def purge_queue(self, queue_url: str) -> None:
        await self.call("PurgeQueue", QueueUrl=queue_url)

    async def delete_queue(self, queue_url: str) -> None:
        await self.call("DeleteQueue", QueueUrl=queue_url)

    send_message_batch = _derive(batches.SendMessageBatchRequest, batches.SendMessageBatchResult)
    delete_message_batch = _derive(batches.DeleteMessageBatchRequest, batches.DeleteMessageBatchResult)
    change_message_visibility_batch = _derive(
        batches.ChangeMessageVisibilityBatchRequest, batches.ChangeMessageVisibilityBatchResult
    )
    list_dead_letter_source_queues = _derive(
        queues.ListDeadLetterSourceQueuesRequest, queues.ListDeadLetterSourceQueuesResult
    )
    add_permission = _derive(permissions.AddPermissionRequest, Output)
    remove_permission = _derive(permissions.RemovePermissionRequest, Output)
    start_message_move_task = _derive(move_tasks.StartMessageMoveTaskRequest, move_tasks.StartMessageMoveTaskResult)
    cancel_message_move_task = _derive(move_tasks.CancelMessageMoveTaskRequest, move_tasks.CancelMessageMoveTaskResult)
    list_message_move_tasks = _derive(move_tasks.ListMessageMoveTasksRequest, move_tasks.ListMessageMoveTasksResult)
    peek_messages = _derive(extensions.PeekMessagesRequest, extensions.PeekMessagesResult)
    get_message = _derive(extensions.GetMessageRequest, extensions.GetMessageResult)
    resend_message = _derive(extensions.ResendMessageRequest, extensions.ResendMessageResult)
    redrive_messages = _derive(extensions.RedriveMessagesRequest, extensions.RedriveMessagesResult)
    change_messages = _derive(extensions.ChangeMessagesRequest, extensions.ChangeMessagesResult)
    import_messages = _derive(extensions.ImportMessagesRequest, extensions.ImportMessagesResult)
    export_messages = _derive(transfer.ExportMessagesRequest, transfer.ExportMessagesResult)
    continue_import = _derive(transfer.ContinueImportRequest, transfer.ContinueImportResult)
    health_check = _derive(extensions.HealthCheckRequest, extensions.HealthCheckResult)
    get_node_statistics = _derive(extensions.GetNodeStatisticsRequest, extensions.GetNodeStatisticsResult)
    drain_node = _derive(extensions.DrainNodeRequest, extensions.DrainNodeResult)
    describe_cluster = _derive(cluster.DescribeClusterRequest, cluster.DescribeClusterResult)
    list_redis_servers = _derive(redis_servers.ListRedisServersRequest, redis_servers.RedisServersResult)
    add_redis_server = _derive(redis_servers.AddRedisServerRequest, redis_servers.RedisServersResult)
    remove_redis_server = _derive(redis_servers.RemoveRedisServerRequest, redis_servers.RedisServersResult)
    list_users = _derive(identities.ListUsersRequest, identities.ListUsersResult)
    add_user = _derive(identities.AddUserRequest, identities.UserResult)
    set_password = _derive(identities.SetPasswordRequest, identities.UserResult)
    set_role = _derive(identities.SetRoleRequest, identities.UserResult)
    add_restricted_user = _derive(identities.AddRestrictedUserRequest, identities.UserResult)
    set_user_policy = _derive(identities.SetUserPolicyRequest, identities.UserResult)
    check_access = _derive(identities.CheckAccessRequest, identities.CheckAccessResult)
    set_user_enabled = _derive(identities.SetUserEnabledRequest, identities.UserResult)
    drop_user = _derive(identities.DropUserRequest, Output)
    add_key = _derive(identities.AddKeyRequest, identities.AddKeyResult)
    set_key_enabled = _derive(identities.SetKeyEnabledRequest, identities.UserResult)
    drop_key = _derive(identities.DropKeyRequest, Output)
    add_trust = _derive(identities.AddTrustRequest, identities.UserResult)
    drop_trust = _derive(identities.DropTrustRequest, identities.UserResult)
    reseal_keys = _derive(identities.ResealKeysRequest, identities.ResealKeysResult)
    change_leases = _derive(pools.ChangeLeasesRequest, pools.ChangeLeasesResult)
    cancel_messages = _derive(pools.CancelMessagesRequest, pools.CancelMessagesResult)
    list_tenants = _derive(pools.ListTenantsRequest, pools.ListTenantsResult)
    list_consumers = _derive(consumers.ListConsumersRequest, consumers.ListConsumersResult)
    describe_shards = _derive(shards.DescribeShardsRequest, shards.DescribeShardsResult)
    list_zones = _derive(pools.ListZonesRequest, pools.ListZonesResult)
    pause_queue = _derive(pause.PauseQueueRequest, pause.PauseQueueResult)
    resume_queue = _derive(pause.ResumeQueueRequest, pause.ResumeQueueResult)
    set_tenant = _derive(pools.SetTenantRequest, pools.SetTenantResult)
    purge_zone = _derive(pools.PurgeZoneRequest, pools.PurgeZoneResult)
    peek_kept_copies = _derive(kept.PeekKeptCopiesRequest, kept.PeekKeptCopiesResult)
    redrive_subscription = _derive(kept.RedriveSubscriptionRequest, kept.RedriveSubscriptionResult)
    purge_kept_copies = _derive(kept.PurgeKeptCopiesRequest, Output)
    list_webhooks = _derive(kept.ListWebhooksRequest, kept.ListWebhooksResult)
    describe_history = _derive(history.DescribeHistoryRequest, history.DescribeHistoryResult)
    peek_history = _derive(history.PeekHistoryRequest, history.PeekHistoryResult)
    replay_history = _derive(history.ReplayHistoryRequest, history.ReplayHistoryResult)
