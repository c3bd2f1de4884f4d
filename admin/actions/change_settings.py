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
from ..forms.edits import Conflict, compare, find_edits, read_shown
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems
from ..forms.queue import PLAIN, check_settings, only_changes, read_settings, read_tags, write_editable, write_tags
from ..queries.alarms import find_early_expiries
from ..views.retention import confirm_retention
from .undo import offer


async def act(context: RequestContext, form: Form) -> ActionResult | web.StreamResponse:
    """Saves the edited settings and tags, and offers to undo that. Raises BadInput, and what `queues.change_settings`
    and `tags.tag` raise."""
    queue = context.queue("SetQueueAttributes")
    engine = context.console.engine
    now = write_editable(engine.tuning, queue)
    merged, edited = _merge(form, queue, now)
    with Problems() as problems:
        settings = report_queue(engine.tuning, queue).settings
        read = read_settings(merged, problems, queue.key, queue.region, is_fifo=settings.is_fifo, only=edited)
        changes = only_changes(settings, read)
        settings = replace(queue.settings, **changes)
        await check_settings(engine, problems, queue.key, queue.region, settings, changes)
        with problems.check("tags"):
            wanted = read_tags(merged.text("tags"))
            gone = [key for key in queue.tags if key not in wanted]
            new = {key: value for key, value in wanted.items() if queue.tags.get(key) != value}
            tags.check_new_tags(engine, queue.name, new)
            tags.check_tags(queue.name, wanted)
            tags.check_effect(engine, queue.name, queue.tags, wanted)
            await authorize_archive(engine, queue.key, new, context.authorize)
            if gone or new:  # A tag that this queue can't have must be refused before the settings are saved.
                await queue_update.derive(engine, queue, replace(queue, settings=settings, tags=wanted))
    if page := await confirm_retention(context, form, queue, replace(queue, settings=settings, tags=wanted)):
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


def _merge(form: Form, queue: Queue, now: dict[str, str]) -> tuple[Form, list[str]]:
    """Returns the form of the queue as it is now with the user's edits, and the names of the edited fields. Raises
    Conflict."""
    shown = read_shown(form, now)
    entered = {name: form.text(name, value) for name, value in shown.items()}
    for one in PLAIN:
        if one.kind is SWITCH and one.suits(is_fifo=queue.settings.is_fifo):
            entered[one.field] = form.text(one.field)  # a box that is not ticked is not sent
    shown["tags"], entered["tags"] = _merge_tags(shown["tags"], entered["tags"], queue.tags)
    try:
        edited = find_edits(shown, entered, now, "this queue")
    except Conflict as conflict:
        conflict.fields["tags"] = entered["tags"]
        raise
    return Form([*now.items(), *((name, entered[name]) for name in edited)]), edited


def _merge_tags(shown: str, entered: str, now: dict[str, str]) -> tuple[str, str]:
    """Returns the field of tags, as shown and as entered, with what others have done to other tags. Text that can't be
    read is returned as it was entered, to be refused along with the other wrong fields."""
    try:
        before, after = read_tags(shown), read_tags(entered)
    except BadInput:
        return write_tags(now), entered
    edited, clashing = compare(before, after, now)
    merged = {key: value for key, value in now.items() if key not in edited}
    merged |= {key: after[key] for key in edited if key in after}
    return shown if clashing else write_tags(now), write_tags(merged)
