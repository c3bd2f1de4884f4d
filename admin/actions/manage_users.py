"""Users: creates, changes, disables and deletes them. Each change takes effect at once, and ends the user's
sessions."""

from cqs.auth.no_effect import check_credential, check_restriction, check_rights
from cqs.auth.passwords import check_password
from cqs.auth.policy.identity import NO_ACCESS, SHORT_FORMS, extend
from cqs.model.identity import Mode, Role

from ..context import ActionResult, RequestContext
from ..forms.edits import find_edits, read_edit, read_shown
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems, blame
from ..forms.queue import may_own
from ..views.users import find_user
from .warnings import warn

_ROLES = tuple(role.value for role in Role)


async def add(context: RequestContext, form: Form) -> ActionResult:
    """Creates the user that the form describes. Raises BadInput, IdentityError, StoreUnavailable, OutcomeUnknown."""
    account = form.word("account", context.viewer.account)
    name, role = form.word("name"), Role(form.chosen("role", "Role", _ROLES, Role.OPERATOR.value))
    password = form.text("password")
    with Problems() as problems:
        if not may_own(context.viewer, account):
            problems.add("account", "Account: enter the twelve digits of an account that you may manage.")
        with problems.check("name"):
            context.console.accounts.build_user(name, context.viewer.account, role, "")
        with problems.check("role"):
            _check_first(context, role, account, password)
        if password:
            with problems.check("password"):
                check_password(password)
    accounts = await context.console.accounts.admit(context.viewer.account)
    with blame("name"):
        await accounts.add_user(name, account, role, password)
    path = context.links.to("/login") if password and not context.is_locked else context.links.user(name)
    return ActionResult(f"User {name} was added.", path)


async def set_password(context: RequestContext, form: Form) -> ActionResult:
    """Sets or removes the user's password. Raises BadInput, IdentityError, StoreUnavailable, OutcomeUnknown."""
    person = await find_user(context, context.path_user)
    password = form.text("password")
    if not password and not form.is_on("none"):
        raise BadInput("Enter a password, or tick the box for no password.", "password")
    if password and form.is_on("none"):
        raise BadInput("Enter a password or tick the box for no password, but not both.", "password")
    _check_first(context, person.user.role, person.user.account, password)
    accounts = await context.console.accounts.admit(context.viewer.account)
    with blame("password"):
        await accounts.set_password(person.user.name, password)
    outcome = "has a new password" if password else "can no longer log in"
    result = _done(context, person.user.name, f"{person.user.name} {outcome}.", is_new_password=bool(password))
    return warn(result, check_credential(person.user.name, is_enabled=person.user.is_enabled) if password else [])


async def set_role(context: RequestContext, form: Form) -> ActionResult:
    """Gives the user the chosen role, if that field was edited. Raises BadInput, IdentityError, StoreUnavailable,
    OutcomeUnknown."""
    person = await find_user(context, context.path_user)
    role = Role(form.chosen("role", "Role", _ROLES))
    if read_edit(form, "role", person.user.role.value, "this user") is None:
        return _done(context, person.user.name, "Nothing had changed.")
    accounts = await context.console.accounts.admit(context.viewer.account)
    with blame("role"):
        await accounts.set_role(person.user.name, role)
    result = _done(context, person.user.name, f"{person.user.name} is {role.value.replace('_', ' ')} now.")
    return warn(result, check_rights(role, person.user.policy, Mode(context.console.about.mode)))


async def set_policy(context: RequestContext, form: Form) -> ActionResult:
    """Sets the user's policy to the document, with the short forms added. With all fields empty, the user may do
    nothing, unless the box for full access is ticked. Raises BadInput, and what `Accounts.set_policy` raises."""
    user = (await find_user(context, context.path_user)).user
    names = {name: form.text(name).replace(",", " ").split() for name in SHORT_FORMS}
    document = form.word("policy")
    with blame("policy"):
        policy = extend(document, names)
    if policy and form.is_on("full_access"):
        raise BadInput("For full access, empty all fields. For limited access, clear the box.", "full_access")
    if not (policy or form.is_on("full_access")):
        if not user.policy:
            raise BadInput("Enter what the user may do.", "policy")
        policy = NO_ACCESS
    now = {"policy": user.policy}
    if not find_edits(read_shown(form, now), {"policy": policy}, now, "this user"):
        return _done(context, user.name, "Nothing had changed.")
    accounts = await context.console.accounts.admit(context.viewer.account)
    with blame("policy"):
        await accounts.set_policy(user.name, policy)
    warnings = await accounts.check_policy(policy, user.account)
    warnings += check_rights(user.role, policy, Mode(context.console.about.mode))
    outcome = {"": "full access", NO_ACCESS: "no access"}.get(policy, "a new policy")
    return warn(_done(context, user.name, f"{user.name} has {outcome} now."), warnings)


async def set_enabled(context: RequestContext, form: Form) -> ActionResult:
    """Enables or disables the user. Raises IdentityError, StoreUnavailable, OutcomeUnknown."""
    person = await find_user(context, context.path_user)
    is_enabled = form.is_on("enabled")
    accounts = await context.console.accounts.admit(context.viewer.account)
    await accounts.set_user_enabled(person.user.name, is_enabled)
    state = "enabled" if is_enabled else "disabled"
    result = _done(context, person.user.name, f"{person.user.name} is {state}.")
    return warn(result, [] if is_enabled else check_restriction(Mode(context.console.about.mode)))


async def drop(context: RequestContext, form: Form) -> ActionResult:
    """Deletes the user and its keys, after its name was typed. Raises BadInput, IdentityError, StoreUnavailable,
    OutcomeUnknown."""
    person = await find_user(context, context.path_user)
    name = person.user.name
    form.check_typed(name)
    accounts = await context.console.accounts.admit(context.viewer.account)
    await accounts.drop_user(name)
    result = ActionResult(f"User {name} was deleted.", context.links.to("/users"))
    return warn(result, check_restriction(Mode(context.console.about.mode)))


def _check_first(context: RequestContext, role: Role, account: str, password: str) -> None:
    """Refuses a first password that would leave nobody to manage users. The first password restricts the console to
    users with a password, so it must be an administrator's."""
    home = context.console.about.home
    if password and not context.is_locked and (role is not Role.ADMINISTRATOR or account != home):
        raise BadInput(
            f"The first user with a password must be an administrator of the server's own account ({home}), "
            "otherwise nobody could manage users."
        )


def _done(context: RequestContext, name: str, text: str, *, is_new_password: bool = False) -> ActionResult:
    is_self = name == context.viewer.user or not context.is_locked
    path = context.links.to("/login") if is_self and is_new_password else context.links.user(name)
    return ActionResult(text, path)
