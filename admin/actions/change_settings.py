"""Changes a queue's settings and tags: only differences are written and logged."""

from __future__ import annotations

from cqs.queue import Queue
from cqs.service import queues, tags
from cqs.service.queue_update import check_version

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..forms.queue import only_changes, read_settings, read_tags, read_version
from ..render.attributes import to_attributes
from .undo import offer


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Raises BadInput, and what `queues.change_settings` and `tags.tag` raise."""
    queue = context.queue("SetQueueAttributes")
    engine = context.console.engine
    wanted = read_settings(form, queue.key, queue.region, is_fifo=queue.settings.is_fifo)
    if not form.has("policy"):
        del wanted["policy"]
    changes = only_changes(queue.settings, wanted)
    new_tags = read_tags(form.text("tags"))
    tags.check_new_tags(engine, new_tags)
    version = read_version(form)
    check_version(queue, version)
    changed = await queues.change_settings(engine, queue, changes, version) if changes else queue
    details = [f"{name}={text}" for name, text in to_attributes(changed.settings, frozenset(changes)).items()]
    gone, new = await _tag(context, changed, new_tags)
    details += [f"-tag {key}" for key in gone] + [f"tag {key}={value}" for key, value in new.items()]
    offer(context, queue, f"{queue.name} was changed: {', '.join(details)}", bool(changes) + bool(gone) + bool(new))
    text = "Saved." if details else "Nothing had changed."
    return ActionResult(text, context.links.queue(queue, "settings"), target=queue.arn, detail=", ".join(details))


async def _tag(context: RequestContext, queue: Queue, wanted: dict[str, str]) -> tuple[list[str], dict[str, str]]:
    """Which tags were removed, and which were added or changed."""
    engine = context.console.engine
    gone = [key for key in queue.tags if key not in wanted]
    new = {key: value for key, value in wanted.items() if queue.tags.get(key) != value}
    if gone:
        context.queue("UntagQueue")
        await tags.untag(engine, queue, gone)
    if new:
        context.queue("TagQueue")
        await tags.tag(engine, queue, new)
    return gone, new
