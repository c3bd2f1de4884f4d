"""Creates a queue, with all of its settings."""

from cqs.model.queue import QueueName, Settings
from cqs.service import queues
from cqs.service.archive_rules import authorize_archive
from cqs.service.encryption import report_settings
from cqs.service.pools.rules import POOL_TAG
from cqs.service.queue_rules import FIFO_SUFFIX

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..forms.queue import may_own, only_changes, read_settings, read_tags


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Creates the queue that the form describes. Raises BadInput, and what `queues.create` raises; an existing queue of
    that name is an error."""
    account = form.word("account", context.account)
    if not may_own(context.viewer, account):
        raise BadInput("Account: enter the twelve digits of an account that you may use.")
    is_fifo = form.is_on("is_fifo")
    name = form.word("name")
    if is_fifo and not name.endswith(FIFO_SUFFIX):
        name += FIFO_SUFFIX
    key = QueueName(account, name)
    engine = context.console.engine
    if engine.registry.get(key) is not None:
        raise BadInput(f"A queue named {name!r} already exists.")
    wanted = read_settings(form, key, engine.tuning.region, is_fifo=is_fifo)
    changes = only_changes(report_settings(engine.tuning, Settings()), wanted) | ({"is_fifo": True} if is_fifo else {})
    tags = read_tags(form.text("tags")) | ({POOL_TAG: "true"} if form.is_on("is_pool") else {})
    await authorize_archive(engine, key, tags, context.authorize)
    queue = await queues.create(engine, key, changes, tags)
    return ActionResult(f"Queue {queue.name} was created.", context.links.queue(queue))
