"""Trusts: adds and removes the subjects whose tokens can act as a user."""

from cqs.auth.no_effect import check_credential, check_issuer, check_restriction
from cqs.errors import IdentityError, NoSuchIdentity
from cqs.model.identity import Mode
from cqs.model.trusts import build_trust

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..views.users import find_user
from .warnings import warn


async def add(context: RequestContext, form: Form) -> ActionResult:
    """Lets the user trust the form's subjects, of which each line has one. Raises what `Accounts.add_trust` raises."""
    user = (await find_user(context, context.path_user)).user
    subjects = [line.strip() for line in form.text("subjects").splitlines() if line.strip()]
    trust = build_trust(form.word("issuer"), form.word("audience"), subjects)
    accounts = await context.console.accounts.admit(context.viewer.account)
    await accounts.add_trust(user.name, trust)
    warnings = check_credential(user.name, is_enabled=user.is_enabled) + check_issuer(trust.issuer, accounts.issuers)
    return warn(ActionResult("The trust was added.", context.links.user(user.name)), warnings)


async def drop(context: RequestContext, form: Form) -> ActionResult:
    """Ends the user's trust in one subject. Raises IdentityError, StoreUnavailable, OutcomeUnknown."""
    user, subject = (await find_user(context, context.path_user)).user, form.word("subject")
    accounts = await context.console.accounts.admit(context.viewer.account)
    try:
        await accounts.drop_trust(user.name, form.word("issuer"), form.word("audience"), [subject])
    except NoSuchIdentity as error:  # The user's page exists, and can show this.
        raise IdentityError(str(error)) from error
    result = ActionResult(f"{subject} was removed from the trusts.", context.links.user(user.name))
    return warn(result, check_restriction(Mode(context.console.about.mode)))
