"""Finds and authorizes the topic that a request names, refuses what only SNS refuses, and splits the results of SNS's
listings into pages."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager

from cqs.api.context import Context
from cqs.api.request import is_from_command
from cqs.auth.topics import authorize
from cqs.errors import (
    AccessDenied,
    InvalidClientTokenId,
    InvalidParameter,
    InvalidParameterValue,
    NotFound,
    ResourceNotFound,
)
from cqs.model import limits
from cqs.model.identity import Mode
from cqs.service.topics import portability, rules
from cqs.service.topics.portability import Fault
from cqs.service.topics.registry import CompiledTopic


async def find_topic(context: Context, arn: str, parameter: str = "TopicArn") -> CompiledTopic:
    """Returns the topic of the ARN, after checking that the caller may use the action on it. Raises InvalidParameter,
    AccessDenied (in enforced mode InvalidClientTokenId if the ARN names no account), NotFound (only for a caller who
    may know that), StoreUnavailable."""
    key = rules.parse_arn(arn, parameter)
    compiled = await context.engine.topics.find(key)
    if compiled and "Policy" in compiled.topic.attributes:
        context.add_circumstances()
    try:
        authorize(context.access.mode, context.caller, context.action, arn, compiled.topic if compiled else None)
    except AccessDenied as error:
        if _lacks_account(context, key.account) and not is_from_command(context.head):
            raise InvalidClientTokenId("No account found for the given parameters").hinted(str(error)) from error
        raise
    if compiled is None:
        raise NotFound
    return compiled


@contextmanager
def word_as_sqs() -> Iterator[None]:
    """Turns the errors of `find_topic` and `take_page` into those of SQS, whose protocol CQS's own actions use."""
    try:
        yield
    except InvalidParameter as error:
        raise InvalidParameterValue(str(error)) from error
    except NotFound as error:
        raise ResourceNotFound("Topic does not exist.") from error


def _lacks_account(context: Context, account: str) -> bool:
    """Returns whether the caller is told that there is no such account. In signed mode other accounts stay hidden."""
    accounts = context.engine.accounts
    if accounts is None or context.access.mode is not Mode.ENFORCED or account == context.caller.account:
        return False
    return all(one.account_id != account for one in accounts.get_cached_identities().accounts)


def check_faults(context: Context, name: str, faults: Iterable[Fault] = (), features: Iterable[Fault] = ()) -> None:
    """Refuses or logs the faults of a call on the topic of this name. `features` are no faults in a `cqs` command.
    Raises InvalidParameter."""
    is_command = is_from_command(context.head)
    portability.check(
        context.engine.tuning, name, faults if is_command else [*faults, *features], is_command=is_command
    )


def take_page[T](by_arn: Mapping[str, T], token: str, *, ends_empty: bool = False) -> tuple[list[T], str]:
    """Returns a page in the order of the ARNs, and the next one's token, "" if there is none. A token is the last ARN
    shown, so changes between two pages make nothing else appear twice or be skipped. With `ends_empty`, only an empty
    page has no token. Raises InvalidParameter."""
    try:
        after = urlsafe_b64decode(token).decode()
    except ValueError as error:
        raise InvalidParameter("NextToken") from error
    if token and not after.startswith("arn:"):
        raise InvalidParameter("NextToken")
    arns = sorted(arn for arn in by_arn if arn > after)
    shown = arns[: limits.TOPIC_PAGE]
    has_next = bool(shown) if ends_empty else arns != shown
    return [by_arn[arn] for arn in shown], urlsafe_b64encode(shown[-1].encode()).decode() if has_next else ""
