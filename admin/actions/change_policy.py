"""Changes a queue's access policy: the whole text, or a single statement."""

import json

from cqs.auth.no_effect import check_queue_policy
from cqs.auth.policy import parser
from cqs.errors import InvalidParameterValue
from cqs.model import limits
from cqs.model.identity import ACCOUNT_ID, Mode
from cqs.service import permissions, queues

from ..context import ActionResult, RequestContext
from ..forms.edits import read_edit
from ..forms.parse import Form
from ..forms.problems import Problems, blame
from ..views.policy import write_policy
from .undo import offer
from .warnings import warn


async def save(context: RequestContext, form: Form) -> ActionResult:
    """Saves the form's text as the queue's policy. Raises BadInput, and what `queues.change_settings` raises."""
    queue = context.queue("SetQueueAttributes")
    text = read_edit(form, "policy", write_policy(queue.settings.policy), "this queue")
    if text is None:
        return ActionResult("Nothing had changed.", context.links.queue(queue, "policy"), target=queue.arn)
    if text:
        with blame("policy"):
            parser.read(text)
        text = json.dumps(json.loads(text), ensure_ascii=False)
    await queues.change_settings(context.console.engine, queue, {"policy": text}, queue.version)
    offer(context, queue, f"The policy of {queue.name} was changed")
    outcome = "The policy was saved." if text else "The queue has no policy now."
    result = ActionResult(outcome, context.links.queue(queue, "policy"), target=queue.arn)
    return warn(result, check_queue_policy(text, queue.arn, Mode(context.console.about.mode)))


async def add(context: RequestContext, form: Form) -> ActionResult:
    """Adds a statement that allows accounts some actions. Raises BadInput, and what `permissions.add` raises."""
    queue = context.queue("AddPermission")
    accounts, actions = form.text("accounts").split(), form.all("actions")
    label = form.word("label")
    with Problems() as problems:
        if not limits.PERMISSION_LABEL.fullmatch(label):
            problems.add("label", "A label has 1 to 80 letters, digits, hyphens and underscores.")
        if not accounts or not all(map(ACCOUNT_ID.fullmatch, accounts)):
            problems.add("accounts", "Enter accounts of twelve digits each, one per line.")
        if not 1 <= len(actions) <= limits.PERMISSION_ACTIONS_MAX:
            problems.add("actions", f"Tick 1 to {limits.PERMISSION_ACTIONS_MAX} actions.")
    with blame("label", InvalidParameterValue):
        await permissions.add(context.console.engine, queue, label, accounts, actions)
    offer(context, queue, f"{label} was added to the policy of {queue.name}")
    policy = context.console.engine.registry.find(queue.key).settings.policy
    result = ActionResult(f"{label} was added.", context.links.queue(queue, "policy"))
    return warn(result, check_queue_policy(policy, queue.arn, Mode(context.console.about.mode)))


async def remove(context: RequestContext, form: Form) -> ActionResult:
    """Removes a statement by its label. Raises what `permissions.remove` raises."""
    queue = context.queue("RemovePermission")
    label = form.text("label")
    await permissions.remove(context.console.engine, queue, label)
    offer(context, queue, f"{label} was removed from the policy of {queue.name}")
    return ActionResult(f"{label} was removed.", context.links.queue(queue, "policy"))
