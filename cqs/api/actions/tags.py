"""Serves TagQueue, UntagQueue, ListQueueTags."""

from collections.abc import Iterable

from cqs.api.context import Context
from cqs.errors import AccessDenied, MissingParameter
from cqs.model.options.tag_names import PREFIX
from cqs.model.queue import Queue
from cqs.service import tags
from cqs.service.archive_rules import authorize_archive
from cqs.service.dormant_tags import list_dormant
from cqs.shapes.tags import ListQueueTagsRequest, ListQueueTagsResult, TagQueueRequest, UntagQueueRequest


async def tag_queue(context: Context, request: TagQueueRequest) -> None:
    queue = await context.queue(request.queue_url)
    if not request.tags:
        raise MissingParameter.named("Tags")
    given = await _drop_unchanged_settings(context, queue, request.tags)
    authorize_tags(context, queue, given)
    await authorize_archive(context.engine, queue.key, given, context.authorize)
    await tags.tag(context.engine, queue, given)


async def untag_queue(context: Context, request: UntagQueueRequest) -> None:
    queue = await context.queue(request.queue_url)
    if not request.tag_keys:
        raise MissingParameter.named("TagKeys")
    authorize_tags(context, queue, request.tag_keys)
    await tags.untag(context.engine, queue, request.tag_keys)


async def list_queue_tags(context: Context, request: ListQueueTagsRequest) -> ListQueueTagsResult:
    return ListQueueTagsResult(tags=(await context.queue(request.queue_url)).tags)


async def _drop_unchanged_settings(context: Context, queue: Queue, given: dict[str, str]) -> dict[str, str]:
    """Returns the tags without the `cqs:` tags that the queue has already. So a program that may create a queue with
    its tags may also repeat them at each start."""
    if not any(key.startswith(PREFIX) for key in given):
        return given
    queue = await context.engine.coherence.registry_sync.reread(queue)
    settings = {key for key in queue.tags if key.startswith(PREFIX)}.difference(list_dormant(queue))
    return {key: value for key, value in given.items() if key not in settings or queue.tags[key] != value}


def authorize_tags(context: Context, queue: Queue, keys: Iterable[str]) -> None:
    """Requires the permission SetQueueAttributes for a change of `cqs:` tags. A `cqs:` tag is a setting, also one that
    only a later version knows. Raises AccessDenied."""
    if any(key.startswith(PREFIX) for key in keys):
        try:
            context.authorize("SetQueueAttributes", queue)
        except AccessDenied as error:
            error.hinted(f"A tag that begins with {PREFIX} is a setting of the queue.")
            raise
