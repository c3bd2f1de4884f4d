"""Serves TagQueue, UntagQueue, ListQueueTags."""

from collections.abc import Iterable

from cqs.api.context import Context
from cqs.errors import AccessDenied, MissingParameter
from cqs.model.options.tag_names import PREFIX
from cqs.model.queue import Queue
from cqs.service import tags
from cqs.service.archive_rules import authorize_archive
from cqs.shapes.tags import ListQueueTagsRequest, ListQueueTagsResult, TagQueueRequest, UntagQueueRequest


async def tag_queue(context: Context, request: TagQueueRequest) -> None:
    queue = await context.queue(request.queue_url)
    if not request.tags:
        raise MissingParameter.named("Tags")
    authorize_tags(context, queue, request.tags)
    await authorize_archive(context.engine, queue.key, request.tags, context.authorize)
    await tags.tag(context.engine, queue, request.tags)


async def untag_queue(context: Context, request: UntagQueueRequest) -> None:
    queue = await context.queue(request.queue_url)
    if not request.tag_keys:
        raise MissingParameter.named("TagKeys")
    authorize_tags(context, queue, request.tag_keys)
    await tags.untag(context.engine, queue, request.tag_keys)


async def list_queue_tags(context: Context, request: ListQueueTagsRequest) -> ListQueueTagsResult:
    return ListQueueTagsResult(tags=(await context.queue(request.queue_url)).tags)


def authorize_tags(context: Context, queue: Queue, keys: Iterable[str]) -> None:
    """Requires the permission SetQueueAttributes for a change of `cqs:` tags. A `cqs:` tag is a setting, also one that
    only a later version knows. Raises AccessDenied."""
    if any(key.startswith(PREFIX) for key in keys):
        try:
            context.authorize("SetQueueAttributes", queue)
        except AccessDenied as error:
            error.hinted(f"A tag that begins with {PREFIX} is a setting of the queue.")
            raise
