"""Keeps a command that deletes messages at their source from moving them to a server that would forget them."""

from cqs.client import CallFailed, Client

_ADVICE = "start it without --in-memory and --testing, or say --yes"


def describe_volatility(target: Client) -> str:
    """Returns why the target is no safe place for the only copy of a message, or "" if it is one. A server without our
    extensions takes no messages, so it loses none. Raises CallFailed if the target does not answer."""
    try:
        is_in_memory = target.call("HealthCheck").get("InMemory")
    except CallFailed as error:
        if error.is_unknown_action:
            return ""
        error.args = (f"the target: {error}",)
        raise
    if is_in_memory is None:
        return "the target does not tell whether it runs in memory; make sure that it does not, and say --yes"
    return f"the target runs in memory, so its next restart would lose the messages; {_ADVICE}" if is_in_memory else ""
