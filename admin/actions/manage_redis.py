"""Adds and removes Redis servers; see `cqs.cluster.server_changes`."""

from cqs.cluster import server_changes

from ..context import ActionResult, RequestContext
from ..forms.parse import Form
from ..forms.problems import blame


async def add(context: RequestContext, form: Form) -> ActionResult:
    """Adds the Redis server at the form's address to the cluster. Raises AccessDenied, and what `add_server` raises."""
    context.check_server_account()
    address = form.word("address")
    with blame("address"):
        await server_changes.add_server(context.console.engine.cluster, address)
    return ActionResult(f"Redis server {address} was added.", context.links.to("/nodes"), target=address)


async def remove(context: RequestContext, form: Form) -> ActionResult:
    """Removes a Redis server from the cluster, if the user has typed its name. Raises AccessDenied, BadInput, and what
    `remove_server` raises."""
    context.check_server_account()
    name = form.word("server")
    form.check_typed(name)
    await server_changes.remove_server(context.console.engine.cluster, name)
    return ActionResult(f"Redis server {name} was removed.", context.links.to("/nodes"), target=name)
