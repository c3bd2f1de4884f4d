"""Access keys: creates (the secret is shown once), disables and deletes them."""

from cqs.auth.no_effect import check_credential, check_restriction
from cqs.errors import IdentityError
from cqs.model.identity import Mode, User

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..views.users import find_user
from .warnings import warn


async def add(context: RequestContext, form: Form) -> ActionResult:
    """Creates an access key for the user. The next page shows the secret, once. Raises IdentityError, StoreUnavailable,
    OutcomeUnknown."""
    user = (await find_user(context, context.path_user)).user
    accounts = await context.console.accounts.admit(context.viewer.account)
    key = await accounts.add_key(user.name)
    result = ActionResult("The key was created.", context.links.user(user.name), key=(key.key_id, key.secret))
    return warn(result, check_credential(user.name, is_enabled=user.is_enabled))


async def set_enabled(context: RequestContext, form: Form) -> ActionResult:
    """Enables or disables one of the user's access keys. Raises IdentityError, StoreUnavailable, OutcomeUnknown."""
    user, key_id = await _own_key(context, form)
    is_enabled = form.is_on("enabled")
    accounts = await context.console.accounts.admit(context.viewer.account)
    await accounts.set_key_enabled(key_id, is_enabled)
    path = context.links.user(user.name)
    if is_enabled:
        warnings = check_credential(user.name, is_enabled=user.is_enabled)
        return warn(ActionResult(f"{key_id} is enabled.", path), warnings)
    return warn(ActionResult(f"{key_id} is disabled.", path), check_restriction(Mode(context.console.about.mode)))


async def drop(context: RequestContext, form: Form) -> ActionResult:
    """Deletes one of the user's access keys, after its id was typed. Raises BadInput, IdentityError, StoreUnavailable,
    OutcomeUnknown."""
    user, key_id = await _own_key(context, form)
    form.check_typed(key_id)
    accounts = await context.console.accounts.admit(context.viewer.account)
    await accounts.drop_key(key_id)
    result = ActionResult(f"{key_id} was deleted permanently.", context.links.user(user.name))
    return warn(result, check_restriction(Mode(context.console.about.mode)))


async def _own_key(context: RequestContext, form: Form) -> tuple[User, str]:
    """Returns the user in the path and the key in the form, which must be that user's."""
    person = await find_user(context, context.path_user)
    key_id = form.word("key")
    if key_id not in {key.key_id for key in person.keys}:
        raise IdentityError(f"{person.user.name} has no such key.")
    return person.user, key_id
