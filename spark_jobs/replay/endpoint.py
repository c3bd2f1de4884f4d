"""Checks a running SQS server before a replay uses it, and removes the replay's queues and topics afterwards."""

import re
import secrets
import ssl
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from typing import Any

from cqs.client import CallFailed
from spark_jobs.common.errors import EndpointFailed
from spark_jobs.replay.client import Client
from spark_jobs.replay.protocol import PREFIX, NotSqs, get_reason, read_access

ANSWER_S_MAX = 10.0
TRIES_MAX = 5
RETRY_S = 0.5
PAGES_MAX = 1_000
_KEYS_REFUSED = re.compile("Token|Signature|AccessDenied|AccessKey|Unrecognized|Auth|Security|RequestExpired")


def check_endpoint(endpoint: str) -> None:
    """Checks that the server works, by creating and deleting a queue. Raises EndpointFailed, which says whether the
    server is down, refuses the keys or is no SQS server."""
    name = f"audit-check-{secrets.token_hex(8)}"
    with closing(Client([endpoint], read_access(), ANSWER_S_MAX)) as client:
        doing = "create a queue"
        try:
            url = _retry(client.negotiate, "CreateQueue", {"QueueName": name}, "QueueUrl")["QueueUrl"]
            doing = f"delete the queue {name}"
            _delete(client, url)
        except CallFailed as error:
            raise EndpointFailed(f"{endpoint} {_explain(error, doing, client)}") from None


def remove_queues(endpoints: Sequence[str], run: str) -> list[str]:
    """Deletes the queues whose names begin with the run's and a hyphen. Never raises; returns what is left, each as
    "name: reason", with "run-*" for queues that could not be listed."""
    try:
        with closing(Client(endpoints, read_access(), ANSWER_S_MAX)) as client:
            urls = _list_queues(client, f"{run}-")
            archives_last = sorted(urls, key=lambda name: name.startswith(f"{run}-a"))  # One in use can't be deleted.
            return _delete_all(client, {name: urls[name] for name in archives_last})
    except (CallFailed, EndpointFailed) as error:
        return [f"{run}-*: {get_reason(error)}"]


def remove_topics(endpoints: Sequence[str], run: str) -> list[str]:
    """Deletes the topics whose names begin with the run's and a hyphen. Returns those that are left, each as "name:
    reason", with "run-*" if they could not be listed."""
    arns, token = [], None
    with closing(Client(endpoints, read_access(), ANSWER_S_MAX)) as client:
        try:
            for _ in range(PAGES_MAX):
                page = _retry(client.call, "ListTopics", {"NextToken": token})
                arns += [one.get("TopicArn", "") for one in page["Topics"]]
                if not (token := page.get("NextToken")):
                    break
        except CallFailed as error:
            return [f"{run}-*: {get_reason(error)}"]
        own = {name: arn for arn in arns if (name := arn.rpartition(":")[2]).startswith(f"{run}-")}
        return _delete_all(client, own)


def _list_queues(client: Client, prefix: str) -> dict[str, str]:
    """Returns the URLs of the queues with this prefix, by name. A server may ignore the prefix."""
    urls: dict[str, str] = {}
    token = None
    for _ in range(PAGES_MAX):
        request = {"QueueNamePrefix": prefix, "MaxResults": 1_000, "NextToken": token}
        page = _retry(client.negotiate, "ListQueues", request)
        listed = page.get("QueueUrls") or []
        if not isinstance(listed, list):
            raise NotSqs("its QueueUrls are no list")
        urls |= {name: url for url in map(str, listed) if (name := url.rpartition("/")[2]).startswith(prefix)}
        before, token = token, page.get("NextToken")
        if not token or token == before:
            return urls
    raise NotSqs("its list of queues does not end")


def _delete_all(client: Client, urls: dict[str, str]) -> list[str]:
    """Deletes these queues or topics, and returns those that are left, with the reasons. A server that has stopped
    answering is not waited for again."""
    left, silence = [], ""
    for name, url in urls.items():
        if silence:
            left.append(f"{name}: {silence}")
            continue
        try:
            _delete(client, url)
        except CallFailed as error:
            left.append(f"{name}: {get_reason(error)}")
            silence = "" if error.status else get_reason(error)
    return left


def _delete(client: Client, url: str) -> None:
    """Deletes the queue with this URL, or the topic with this ARN, if it exists."""
    action, member = ("DeleteTopic", "TopicArn") if str(url).startswith("arn:") else ("DeleteQueue", "QueueUrl")
    try:
        _retry(client.call, action, {member: url})
    except CallFailed as error:
        # Some servers of the Query protocol confirm with an empty body.
        if not error.is_not_found and not (error.status == 200 and client.access.is_query):
            raise


def _retry(call: Callable[..., dict[str, Any]], *arguments: object) -> dict[str, Any]:
    """Repeats a call that an SQS server asks to be repeated."""
    for _ in range(TRIES_MAX - 1):
        try:
            return call(*arguments)
        except CallFailed as error:
            if not (error.code and error.is_transient):
                raise
        time.sleep(RETRY_S)
    return call(*arguments)


def _explain(error: CallFailed, doing: str, client: Client) -> str:
    reason, cause = get_reason(error), error.__cause__
    if isinstance(cause, ssl.SSLCertVerificationError):
        return f"has a certificate that is not trusted: {reason}"
    if isinstance(cause, TimeoutError) and error.is_in_doubt:
        return f"is no SQS server, or hangs: it accepts a connection and says nothing for {ANSWER_S_MAX:g} s"
    if not error.status and not error.is_in_doubt and not isinstance(cause, ssl.SSLError | ConnectionResetError):
        return f"is down or unreachable: {reason}"
    if isinstance(error, NotSqs) and error.status in (502, 503, 504):
        return f"is down or unreachable behind its proxy: {reason}"
    if isinstance(cause, ConnectionResetError):
        return f"does not answer: {reason}"
    if not error.code:
        return f"is no SQS server: {reason}"
    if error.is_transient or not (error.status in (401, 403) or _KEYS_REFUSED.search(error.code)):
        return f"refuses to {doing}: {reason}"
    what = "the keys" if "AWS_SECRET_ACCESS_KEY" in client.access.environ else "calls without keys"
    return (
        f"refuses {what} ({reason}): set {PREFIX}AWS_ACCESS_KEY_ID and {PREFIX}AWS_SECRET_ACCESS_KEY to a key that may "
        f"{doing}, and {PREFIX}AWS_SESSION_TOKEN and {PREFIX}AWS_REGION only as it needs them"
    )
