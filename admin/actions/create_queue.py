"""Creates a queue, with all of its settings."""

from msgspec.structs import replace

from cqs.errors import InvalidParameterValue, QueueDeletedRecently
from cqs.model.queue import QueueName, Settings
from cqs.service import queues
from cqs.service.archive_rules import authorize_archive
from cqs.service.encryption import report_settings
from cqs.service.pools.rules import POOL_TAG
from cqs.service.queue_rules import FIFO_SUFFIX, check_name
from cqs.service.tags import check_new_tags

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..forms.problems import Problems, blame
from ..forms.queue import check_settings, may_own, only_changes, read_settings, read_tags

_NAME_RULE = "A name has 1 to 80 letters, digits, hyphens and underscores. Only a FIFO queue's name ends in .fifo."


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Creates the queue that the form describes. Raises BadInput, and what `queues.create` raises; an existing queue of
    that name is an error."""
    engine, is_fifo = context.console.engine, form.is_on("is_fifo")
    with Problems() as problems:
        key = _read_key(context, form, problems)
        wanted = read_settings(form, problems, key, engine.tuning.region, is_fifo=is_fifo)
        changes = only_changes(report_settings(engine.tuning, Settings()), wanted)
        changes |= {"is_fifo": True} if is_fifo else {}
        if "account" not in problems:
            await check_settings(engine, problems, key, engine.tuning.region, replace(Settings(), **changes), changes)
        with problems.check("tags"):
            tags = read_tags(form.text("tags"))
            if form.is_on("is_pool") and tags.setdefault(POOL_TAG, "true") != "true":
                problems.add("tags", f"The box for a pool sets the tag {POOL_TAG}. Remove the tag, or clear the box.")
            check_new_tags(engine, key.name, tags)
        if is_fifo and form.is_on("is_pool"):
            problems.add("is_pool", "A pool can't be FIFO. Clear one of the two boxes.")
    with blame("tags" if tags else ""), blame("name", QueueDeletedRecently):
        await authorize_archive(engine, key, tags, context.authorize)
        queue = await queues.create(engine, key, changes, tags)
    return ActionResult(f"Queue {queue.name} was created.", context.links.queue(queue))


def _read_key(context: RequestContext, form: Form, problems: Problems) -> QueueName:
    name, is_fifo = form.word("name"), form.is_on("is_fifo")
    if is_fifo and not name.endswith(FIFO_SUFFIX):
        name += FIFO_SUFFIX
    key = QueueName(form.word("account", context.account), name)
    try:
        check_name(name, is_fifo=is_fifo)
    except InvalidParameterValue:
        problems.add("name", _NAME_RULE)
    if not may_own(context.viewer, key.account):
        problems.add("account", "Account: enter the twelve digits of an account that you may use.")
    elif context.console.engine.registry.get(key) is not None:
        problems.add("name", f"A queue named {name!r} already exists.")
    return key
