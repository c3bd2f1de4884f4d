"""Users, their roles and their access keys. A new key's secret is shown once, on the page that created it."""

import json
import shlex

import msgspec
from aiohttp import web

from cqs.auth.no_effect import check_issuer
from cqs.auth.passwords import PASSWORD_LENGTH_MAX, PASSWORD_LENGTH_MIN
from cqs.auth.policy.identity import SHORT_FORMS
from cqs.errors import CqsError, NoSuchIdentity
from cqs.model.identity import AccessKey, Role, User
from cqs.model.trusts import list_variables

from ..context import RequestContext
from ..forms.edits import keep_shown, write_shown
from ..forms.parse import Form
from ..security.roles import MANAGE
from ..snippets import ELLIPSIS, Snippets

ROLES = (
    (Role.READ_ONLY.value, "Read only: views everything, changes nothing"),
    (Role.OPERATOR.value, "Operator: manages all queues and messages"),
    (Role.ADMINISTRATOR.value, "Administrator: also manages users and keys"),
)


class UserWithKeys(msgspec.Struct, frozen=True):
    """Pairs a user with the access keys that sign as that user."""

    user: User
    keys: tuple[AccessKey, ...]


async def show_all(context: RequestContext) -> web.StreamResponse:
    return await _list(context)


async def retry_add(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the list again, with what was entered except for the password."""
    return await _list(context, form, str(error), 422)


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows one user. Raises NoSuchIdentity."""
    return await render_user(context, context.path_user)


async def retry(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the user's page again, with the reason why nothing was done."""
    return await render_user(context, context.path_user, error=str(error), status=422, form=form)


async def confirm_drop_key(
    context: RequestContext, form: Form | None = None, error: CqsError | None = None
) -> web.StreamResponse:
    """Asks before the key in the URL is deleted, and shows when it was last used. Raises NoSuchIdentity."""
    person = await find_user(context, context.path_user)
    key = next((one for one in person.keys if one.key_id == context.query("key")), None)
    used_ms = (await context.console.accounts.read_key_usage()).get(key.key_id, 0) if key else 0
    return context.page(
        "confirm_drop_key.html",
        status=422 if error else 200,
        error=str(error or ""),
        user=person.user,
        key=key,
        used_ms=used_ms if key and used_ms >= key.created_ms else 0,
    )


async def render_user(
    context: RequestContext, name: str, *, error: str = "", status: int = 200, form: Form | None = None
) -> web.StreamResponse:
    """Renders the page of one user; with the secret of a key that was just created. Raises NoSuchIdentity when the
    viewer may not see the user."""
    person = await find_user(context, name)
    entered = form or Form([])
    policy, form = person.user.policy, form if form and form.has("policy") else Form([])
    region, issuers = context.console.engine.tuning.region, context.console.accounts.issuers
    variables = list_variables(person.user.role_arn, context.endpoint, region)
    return context.page(
        "user.html",
        status=status,
        person=person,
        shown_role=write_shown({"role": person.user.role.value}),
        shown_policy=write_shown({"policy": policy}) | keep_shown(form),
        policy=form.text("policy", json.dumps(json.loads(policy), indent=2) if policy else ""),
        short_forms=[(name, text.replace("`", ""), form.text(name)) for name, text in SHORT_FORMS.items()],
        entered=entered,
        roles=ROLES,
        new_key=context.flash if context.flash is not None and context.flash.secret else None,
        error=error,
        length_min=PASSWORD_LENGTH_MIN,
        length_max=PASSWORD_LENGTH_MAX,
        region=region,
        trust_warnings=sorted({text for one in person.user.trusts for text in check_issuer(one.issuer, issuers)}),
        trust_form=entered if entered.has("subjects") else Form([]),
        variables="\n".join(f"{key}={value}" for key, value in variables.items()),
        snippets=_snippets(context, person.user.name),
    )


async def find_user(context: RequestContext, name: str) -> UserWithKeys:
    """Returns a user whom the viewer may manage: of the viewer's own account, or of any account for administrators of
    the home account. Raises NoSuchIdentity, with the same text for a user who does not exist."""
    context.viewer.check(MANAGE)
    found = [one for one in await _list_users(context) if one.user.name == name]
    if not found:
        raise NoSuchIdentity(f"There is no user {name[:64]!r}.")
    return found[0]


async def _list_users(context: RequestContext) -> list[UserWithKeys]:
    everybody = await context.console.accounts.identities()
    keys: dict[str, list[AccessKey]] = {}
    for key in everybody.keys:
        keys.setdefault(key.user, []).append(key)
    return [
        UserWithKeys(user, tuple(keys.get(user.name, ())))
        for user in everybody.users
        if context.viewer.sees(user.account)
    ]


async def _list(
    context: RequestContext, form: Form | None = None, error: str = "", status: int = 200
) -> web.StreamResponse:
    return context.page(
        "users.html",
        status=status,
        users=await _list_users(context),
        roles=ROLES,
        form=form or Form([]),
        error=error,
        length_min=PASSWORD_LENGTH_MIN,
        snippets=[("cqs", _command(context, f"user add --role operator --password {ELLIPSIS}"))],
    )


def _snippets(context: RequestContext, name: str) -> Snippets:
    user = shlex.quote(name)
    acts = {
        "New key": f"key add {user}",
        "Disable or delete a key": f"key disable {ELLIPSIS}\nkey delete --yes {ELLIPSIS}",
        "Trust or untrust": f"user trust {user} --issuer {ELLIPSIS} --audience cqs --subject {ELLIPSIS}\n"
        f"user untrust {user} --issuer {ELLIPSIS}",
        "Change role": f"user role {user} operator",
        "Restrict": f"user policy {user} --send orders",
        "Set password": f"user passwd {user}",
        "Disable": f"user disable {user}",
        "Delete": f"user delete --yes {user}",
    }
    return [
        (f"{what}: cqs", "\n".join(_command(context, line) for line in lines.split("\n")))
        for what, lines in acts.items()
    ]


def _command(context: RequestContext, words: str) -> str:
    """Returns a command to run where the server's data is."""
    data = context.console.about.data
    return f"cqs {words}" + (f" --data-dir {shlex.quote(data)}" if data else "")
