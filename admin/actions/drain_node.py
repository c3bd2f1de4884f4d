"""Drains the node that a form names, with all its worker processes, or puts it back into service. Behind a load
balancer any node may get the form, so it is passed on (`cqs.admin.state.relay`). A draining node fails `/ready`, so
that load balancers send requests elsewhere (`cqs.node.drain`)."""

from cqs.errors import OutcomeUnknown
from cqs.node import drain as service

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..render.formats import counted, cut

NAME_MAX = 100


async def drain(context: RequestContext, form: Form) -> ActionResult:
    """Drains the node or, in a pair, makes it hand over to the standby. Raises UnsupportedOperation, and what `_switch`
    raises."""
    context.check_server_account()
    name, election = form.word("node"), context.console.engine.cluster.election
    if election is not None and name == context.console.about.node:
        service.hand_over(election)
        return ActionResult(f"{name} hands over to the standby.", context.links.to("/nodes"), target=name)
    done = await _switch(context, name, is_draining=True)
    whole = f" from each of its {counted(done.workers, 'worker')}" if done.workers > 1 else ""
    answered = counted(done.answered, "waiting receive was", "waiting receives were")
    text = f"{name} is draining: /ready answers 503{whole}, and {answered} answered."
    return ActionResult(text, context.links.to("/nodes", drained=name, at=context.now_ms), target=name)


async def resume(context: RequestContext, form: Form) -> ActionResult:
    """Puts the node back into service. Raises what `_switch` raises."""
    context.check_server_account()
    name = form.word("node")
    await _switch(context, name, is_draining=False)
    return ActionResult(
        f"{name} is in service.", context.links.to("/nodes", resumed=name, at=context.now_ms), target=name
    )


async def _switch(context: RequestContext, name: str, *, is_draining: bool) -> service.Drained:
    """Returns what the named node has done. Raises BadInput if no such node serves, OutcomeUnknown if it does not
    answer, StoreUnavailable."""
    console = context.console
    if name == console.about.node:
        return await (service.drain if is_draining else service.resume)(console.engine)
    nodes = await console.about.nodes() if console.about.nodes else ()
    node = next((one for one in nodes if one.name == name), None)
    if node is None:
        raise BadInput(f"Nothing was done, because no node named “{cut(name, NAME_MAX)}” is serving here now.")
    if (done := await console.relay.ask_to_drain(node, is_draining=is_draining)) is None:
        raise OutcomeUnknown(
            f"{name} did not answer, so its state may not have changed. Check it under Nodes. If it runs an older "
            "release, use `cqs drain` with its own URL."
        )
    return done
