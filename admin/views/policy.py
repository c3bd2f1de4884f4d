"""The access policy page: the policy as text and as statements, a builder, and a tester."""

import json
from collections.abc import Callable
from dataclasses import replace

import msgspec
from aiohttp import web

from cqs.auth.policy import parser
from cqs.errors import CqsError, InvalidAttributeValue, OverLimit
from cqs.model.action_table import SQS
from cqs.model.queue import Queue
from cqs.service.permissions import GRANTABLE

from ..context import QUERY_LENGTH_MAX, RequestContext
from ..forms.edits import keep_shown, write_shown
from ..forms.parse import BadInput, Form
from ..forms.problems import explain
from ..queries.access import Verdict, judge_call
from ..render.refusal import Refusal
from ..snippets import ELLIPSIS, labelled_snippets, queue_url

USED_MOST = ("SendMessage", "ReceiveMessage", "DeleteMessage", "ChangeMessageVisibility", "GetQueueAttributes", "*")

_PERMISSIONS = {permission for one in SQS.values() for permission in one.permissions}
_SOMEBODY = {"AWSAccountIds": ["111122223333"], "Actions": ["SendMessage"]}


class Statement(msgspec.Struct, frozen=True):
    """Describes a statement of the policy in one line of the list."""

    sid: str
    effect: str
    text: str


async def show(context: RequestContext) -> web.StreamResponse:
    queue = context.queue("GetQueueAttributes")
    return await _page(context, queue, Form([]))


async def retry(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the page again, with the policy as it was entered, and the one that was first shown."""
    queue = context.queue("GetQueueAttributes")
    return await _page(context, queue, form, error=str(error), status=422)


async def check(context: RequestContext, form: Form) -> web.StreamResponse:
    """Checks whether the text is a valid policy, while it is being typed."""
    context.queue("GetQueueAttributes")
    text = form.text("policy").strip()
    try:
        count = len(parser.read(text).statements) if text else 0
    except (InvalidAttributeValue, OverLimit) as error:
        return context.page("policy_check.html", problem=str(error), count=0)
    return context.page("policy_check.html", problem="", count=count)


async def check_access(context: RequestContext, form: Form) -> web.StreamResponse:
    """Shows whether the form's caller may perform the action, under the policy as it is typed."""
    queue, asked = context.queue("GetQueueAttributes"), _read_question(form.text)
    saved = write_policy(queue.settings.policy)
    text = form.word("policy", saved)
    verdict: Verdict | None
    try:
        if text != saved:
            if text:
                parser.read(text)
            queue = msgspec.structs.replace(queue, settings=msgspec.structs.replace(queue.settings, policy=text))
    except (InvalidAttributeValue, OverLimit) as error:
        verdict = Verdict("danger", f"Nothing was tested, because the policy is not valid. {explain(error)}")
    else:
        context, verdict = await _judge(context, queue, asked)
    return context.page(
        "policy_answer.html", verdict=verdict, is_unsaved=text != saved, asked=asked, actions=sorted(_PERMISSIONS)
    )


async def _page(
    context: RequestContext, queue: Queue, form: Form, *, error: str = "", status: int = 200
) -> web.StreamResponse:
    url = queue_url(context, queue)
    policy = queue.settings.policy
    text = write_policy(policy)
    asked = _read_question(context.query)
    context, verdict = await _judge(context, queue, asked) if context.query("caller") else (context, None)
    return context.page(
        "policy.html",
        status=status,
        queue=queue,
        tab="policy",
        text=form.text("policy", text),
        hidden=keep_shown(form) if form.has("policy") else write_shown({"policy": text}),
        error=error,
        statements=_statements(policy),
        built=form,
        grantable=[*USED_MOST, *sorted(GRANTABLE - set(USED_MOST))],
        actions=sorted(_PERMISSIONS),
        asked=asked,
        verdict=verdict,
        snippets=labelled_snippets(
            context,
            ("Save", "SetQueueAttributes", {"QueueUrl": url, "Attributes": {"Policy": policy}}),
            ("Allow an account", "AddPermission", {"QueueUrl": url, "Label": ELLIPSIS, **_SOMEBODY}),
            ("Remove a statement", "RemovePermission", {"QueueUrl": url, "Label": ELLIPSIS}),
        ),
    )


def _read_question(read: Callable[[str], str]) -> dict[str, str]:
    return {name: read(name)[:QUERY_LENGTH_MAX].strip() for name in ("caller", "action", "ip", "tls")}


async def _judge(context: RequestContext, queue: Queue, asked: dict[str, str]) -> tuple[RequestContext, Verdict | None]:
    """Returns the context and the answer to the question. A wrong question has no answer, and its context marks the
    wrong fields."""
    action = asked["action"] or "SendMessage"
    try:
        verdict = await judge_call(context, queue, asked["caller"], action, asked["ip"], is_secure=asked["tls"] == "1")
    except BadInput as error:
        return replace(context, refusal=Refusal(error.problems)), None
    return context, verdict


def _statements(policy: str) -> list[Statement]:
    try:
        raw = json.loads(policy).get("Statement", []) if policy else []
    except ValueError, AttributeError, RecursionError:
        return []
    found = [one for one in (raw if isinstance(raw, list) else [raw]) if isinstance(one, dict)]
    return [Statement(str(one.get("Sid", "")), str(one.get("Effect", "")), _describe(one)) for one in found]


def _describe(statement: dict[str, object]) -> str:
    parts = []
    for name in ("Principal", "NotPrincipal", "Action", "NotAction", "Condition"):
        if name in statement:
            value = statement[name]
            parts.append(f"{name}: {value if isinstance(value, str) else json.dumps(value)}")
    return " \u00b7 ".join(parts)


def write_policy(policy: str) -> str:
    """Returns the text that the form shows."""
    try:
        return json.dumps(json.loads(policy), indent=2, ensure_ascii=False) if policy else ""
    except ValueError, RecursionError:
        return policy
