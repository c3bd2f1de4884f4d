"""Changes a queue's settings and tags: only what the user edited is written and logged."""

from aiohttp import web
from msgspec.structs import replace

from cqs.model.options.kinds import SWITCH
from cqs.model.queue import Queue
from cqs.service import queue_update, queues, tags
from cqs.service.archive_rules import authorize_archive
from cqs.service.encryption import report_queue
from cqs.service.queue_attributes import to_attributes

from ..context import ActionResult, RequestContext
from ..forms.edits import find_edits, read_shown
from ..forms.parse import Form
from ..forms.queue import PLAIN, only_changes, read_settings, read_tags, write_editable
from ..queries.alarms import find_early_expiries
from ..views.retention import confirm_retention
from .undo import offer


async def act(context: RequestContext, form: Form) -> ActionResult | web.StreamResponse:
    """Saves the edited settings and tags, and offers to undo that. Raises BadInput, and what `queues.change_settings`
    and `tags.tag` raise."""
    queue = context.queue("SetQueueAttributes")
    engine = context.console.engine
    now = write_editable(engine.tuning, queue)
    shown = read_shown(form, now)
    changes = _read_changes(form, report_queue(engine.tuning, queue), shown, now)
    gone, new = _read_tag_changes(form, queue, shown["tags"])
    tags.check_new_tags(engine, queue.name, new)
    wanted = {key: value for key, value in queue.tags.items() if key not in gone} | new
    tags.check_tags(queue.name, wanted)
    await authorize_archive(engine, queue.key, new, context.authorize)
    planned = replace(queue, settings=replace(queue.settings, **changes), tags=wanted)
    if gone or new:  # A tag that this queue can't have must be refused before the settings are saved.
        await queue_update.derive(engine, queue, planned)
    if page := await confirm_retention(context, form, queue, planned):
        return page
    changed = await queues.change_settings(engine, queue, changes, queue.version) if changes else queue
    if gone:
        context.queue("UntagQueue")
        await tags.untag(engine, changed, gone)
    if new:
        context.queue("TagQueue")
        await tags.tag(engine, changed, new)
    details = [f"{name}={text}" for name, text in to_attributes(changed.settings, frozenset(changes)).items()]
    details += [f"-tag {key}" for key in gone] + [f"tag {key}={value}" for key, value in new.items()]
    offer(context, queue, f"{queue.name} was changed: {', '.join(details)}", bool(changes) + bool(gone) + bool(new))
    text = "Saved." if details else "Nothing had changed."
    if early := find_early_expiries(context, engine.registry.get_newest(queue)):
        text += f" {early[0].text}"
    return ActionResult(text, context.links.queue(queue, "settings"), target=queue.arn)


def _read_changes(form: Form, queue: Queue, shown: dict[str, str], now: dict[str, str]) -> dict[str, object]:
    """Returns the settings that the user has changed. A setting of several fields takes those that were not edited from
    the queue as it is now."""
    entered = {name: form.text(name, value) for name, value in shown.items()} | {"tags": shown["tags"]}
    for one in PLAIN:
        if one.kind is SWITCH and one.suits(is_fifo=queue.settings.is_fifo):
            entered[one.field] = form.text(one.field)  # a box that is not ticked is not sent
    edited = find_edits(shown, entered, now, "this queue")
    merged = Form([*now.items(), *((name, entered[name]) for name in edited)])
    wanted = read_settings(merged, queue.key, queue.region, is_fifo=queue.settings.is_fifo, only=edited)
    return only_changes(queue.settings, wanted)


def _read_tag_changes(form: Form, queue: Queue, shown: str) -> tuple[list[str], dict[str, str]]:
    """Returns the tags to remove, and those to add or change."""
    entered = read_tags(form.text("tags", shown))
    edited = find_edits(read_tags(shown), entered, queue.tags, "this queue")
    return [key for key in edited if key not in entered], {key: entered[key] for key in edited if key in entered}
