"""The options by which `cqs peek` and `cqs redrive` select messages, and the peek that applies them."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

import click

from cqs.cli.commands.server_command import Session
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.model.options.table import ARCHIVE
from cqs.model.queue import name_of_url
from cqs.util.clock import SystemClock
from cqs.util.moment import EXAMPLES, parse_moment_ms, write_moment

PAGE_MAX = 100
NAMES = ("since", "until", "contains", "group", "attributes", "origin")
"""The parameters that `with_selection` adds."""
_OPTIONS = (
    click.option(
        "--since",
        metavar="TIME",
        help=f"Only messages that arrived at or after this time: {EXAMPLES}. The default time zone is the local one.",
    ),
    click.option("--until", metavar="TIME", help="Only messages that arrived before this time."),
    click.option("--contains", metavar="TEXT", help="Only messages whose body contains this text, ignoring case."),
    click.option("--group", metavar="ID", help="Only messages of this message group."),
    click.option(
        "-a",
        "--attribute",
        "attributes",
        multiple=True,
        metavar="NAME[=VALUE]",
        help="Only messages with this attribute.",
    ),
    click.option(
        "--from", "origin", metavar="QUEUE", help="Only messages that were dead-lettered or archived from this queue."
    ),
)


def with_selection[C: Callable[..., Any]](function: C) -> C:
    """Adds the options; the command gets them as keyword arguments."""
    return with_search(_OPTIONS[-1](function))


def with_search[C: Callable[..., Any]](function: C) -> C:
    """Adds the options that also apply to a topic's history, which are all but --from."""
    for option in reversed(_OPTIONS[:-1]):
        function = option(function)
    return function


def read_selection(session: Session, given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the members of a request for these options, and prints the range of times. Only the last attribute
    counts. Raises UsageError."""
    name, equals, value = "".join(given["attributes"][-1:]).partition("=")
    members = {
        **read_times(session, given),
        "ContainsText": given["contains"] or None,
        "MessageGroupId": given["group"] or None,
        "AttributeName": name or None,
        "AttributeValue": value if equals else None,
        "SourceQueueName": given["origin"].rpartition("/")[2].rpartition(":")[2] if given["origin"] else None,
    }
    return {member: value for member, value in members.items() if value is not None}


def read_strictly(session: Session, given: Mapping[str, Any]) -> dict[str, Any]:
    """Reads the selection, and refuses the options of which a peek only warns: without them, more would be chosen."""
    if len(given["attributes"]) > 1:
        raise click.UsageError("--attribute can be given only once")
    if "" in (*given.values(), *given["attributes"]):
        raise click.UsageError("an option that selects messages is empty; leave it out to select them all")
    return read_selection(session, given)


def read_times(session: Session, given: Mapping[str, Any]) -> dict[str, int]:
    """Returns the members for --since and --until, and prints the range. Raises UsageError."""
    now_ms = SystemClock().now_ms()
    try:
        times = {name: parse_moment_ms(given[name], now_ms) for name in ("since", "until") if given[name] is not None}
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    told = " ".join(f"{name} {write_moment(at_ms)}" for name, at_ms in times.items())
    if "until" in times and times.get("since", 0) > times["until"]:
        raise click.UsageError(f"--since is after --until: {told}")
    if times:
        session.warn(f"selecting what arrived {told}")
    return {name.title(): at_ms for name, at_ms in times.items()}


def warn_of_unknown_origin(session: Session, url: str, members: Mapping[str, Any]) -> None:
    """Warns if --from names no queue whose dead letters or deleted messages go to this one. Call it when nothing has
    matched, since messages outlast their queue. It is silent if the caller can't find out."""
    if (origin := members.get("SourceQueueName")) is None:
        return
    name, client, origin_url = name_of_url(url), session.client, f"{url.rpartition('/')[0]}/{origin}"
    try:
        with optional_calls():
            if client.call("ListQueueTags", QueueUrl=origin_url).get("Tags", {}).get(ARCHIVE.name) == name:
                return
            found = client.call("GetQueueAttributes", QueueUrl=origin_url, AttributeNames=["RedrivePolicy"])
        if f':{name}"' not in found.get("Attributes", {}).get("RedrivePolicy", ""):
            session.warn(f"--from {origin} matches nothing: {name} is not its dead-letter queue or archive")
    except CallFailed as error:
        if error.is_not_found:
            session.warn(f"--from {origin} matches nothing: there is no such queue; check its spelling")


def peek(client: Client, url: str, count: int, members: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yields up to `count` messages. Raises CallFailed."""
    token = None
    while count > 0 and token != "":
        page = client.call("PeekMessages", QueueUrl=url, MaxResults=min(PAGE_MAX, count), NextToken=token, **members)
        yield from page["Messages"]
        count, token = count - len(page["Messages"]), page.get("NextToken", "")
