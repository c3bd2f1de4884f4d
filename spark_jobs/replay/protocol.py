"""Encodes a replay's requests and decodes the responses, for any SQS server. It builds on `cqs.client`, but also reads
the errors of other servers, and speaks the Query protocol, since some servers speak no other.

Requests and responses of the Query protocol are given as in JSON. It covers only what a load test needs.
"""

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode
from xml.etree import ElementTree

import msgspec

from cqs.client import CallFailed, Keys
from cqs.client.options import Settings
from cqs.client.wire import Response, build_post, build_request, encode_members
from cqs.errors import ConfigError
from spark_jobs.common.errors import EndpointFailed, JobError

PREFIX = "REPLAY_"
"""The prefix of AWS environment variables that apply only to the server under test, and not to the journal's bucket."""
_TEXT_MAX = 200
_SECRETS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_VARIABLES = (*_SECRETS, "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_CA_BUNDLE")
_THROTTLED = re.compile("Throttl|OverLimit|RequestLimitExceeded")
SNS_ACTIONS = frozenset({"CreateTopic", "DeleteTopic", "ListTopics", "Subscribe", "Publish", "PublishBatch"})
_OF_SQS = {
    "Attributes": ("Attribute", "Name", "Value"),
    "MessageAttributes": ("MessageAttribute", "Name", "Value"),
    "Tags": ("Tag", "Key", "Value"),
}
_OF_SNS = {
    "Attributes": ("Attributes.entry", "key", "value"),
    "MessageAttributes": ("MessageAttributes.entry", "Name", "Value"),
}
"""By map, the names of its entries, their keys and their values."""


@dataclass(frozen=True, slots=True)
class Access:
    """Holds the keys, the region and the protocol with which a server is called. The driver finds it out, and its tasks
    use no variables of their own."""

    environ: Mapping[str, str] = field(default_factory=dict, repr=False)
    is_query: bool = False


def read_access() -> Access:
    """Reads the target's keys, region and authorities from the environment. Raises JobError for half a key."""
    own, shared = ({name: os.environ.get(prefix + name, "") for name in _VARIABLES} for prefix in (PREFIX, ""))
    if any(own[name] for name in _SECRETS):
        if not all(own[name] for name in _SECRETS[:2]):
            raise JobError(f"Set both {PREFIX}{_SECRETS[0]} and {PREFIX}{_SECRETS[1]}.")
        shared |= dict.fromkeys(_SECRETS, "")
    own["AWS_REGION"] = own["AWS_REGION"] or own["AWS_DEFAULT_REGION"]
    return Access({name: value for name in _VARIABLES if (value := own[name] or shared[name])})


class NotSqs(CallFailed):
    """Raised for an HTTP response that no SQS server gives."""


class Dropped(CallFailed):
    """Raised when a request or its response is dropped on purpose, as an injected fault."""


class Codec:
    """Writes the requests for one endpoint, and reads its responses. No error's text contains a key."""

    def __init__(self, endpoint: str, access: Access) -> None:
        """Reads the endpoint's settings. Raises EndpointFailed for an endpoint or a variable that can't be used."""
        try:
            self.settings = Settings(endpoint, {"environ": access.environ, "auto_create": False})
        except ConfigError as error:
            raise EndpointFailed(str(error)) from error
        self.settings.keys = self.settings.keys or Keys("replay", "unchecked")
        self._access = access

    def encode(self, action: str, request: Mapping[str, Any]) -> bytes:
        """Builds the HTTP request for the action, in the JSON or the Query protocol."""
        if not self._is_query(action):
            return build_request(self.settings, action, encode_members(request))
        service = "sns" if action in SNS_ACTIONS else "sqs"
        headers = {"Host": self.settings.authority, "Content-Type": "application/x-www-form-urlencoded"}
        return build_post(self.settings, service, headers, encode_form(action, request))

    def decode(self, action: str, response: Response, texts: Sequence[str]) -> dict[str, Any]:
        """Returns the members of the response. Those that `texts` names must be strings. Raises CallFailed."""
        try:
            members = read_xml(response.body, action) if self._is_query(action) else _read_json(response.body or b"{}")
        except ValueError, LookupError, RecursionError, ElementTree.ParseError:
            members = None
        if isinstance(members, dict):
            if response.status == 200 and all(isinstance(members.get(name), str) for name in texts):
                return members
            if response.status != 200 and (code := response.code or str(members.get("__type", ""))):
                message = str(members.get("message") or members.get("Message") or "")
                code = self._quote(code.rpartition("#")[2])
                refusal = CallFailed(f"{response.status} {code}: {self._quote(message)}", code, response.status)
                refusal.is_transient |= bool(_THROTTLED.search(code))
                raise refusal
        body = self._quote(response.body.decode(errors="replace")) or "no body"
        raise NotSqs(f"it answers {action} with status {response.status} and {body}", status=response.status)

    def _is_query(self, action: str) -> bool:
        return self._access.is_query or action in SNS_ACTIONS

    def _quote(self, text: str) -> str:
        """Returns a server's words as one short line, without the keys: Amazon's repeat the session token. A key as
        short as "x" is replaced only as a word."""
        for name in _SECRETS:
            if value := self._access.environ.get(name):
                text = re.sub(re.escape(value) if len(value) >= 8 else rf"\b{re.escape(value)}\b", f"${name}", text)
        return "".join(sign if sign.isprintable() else "?" for sign in " ".join(text.split())[:_TEXT_MAX])


def _read_json(body: bytes) -> Any:
    try:
        return msgspec.json.decode(body)
    except ValueError:  # A lone surrogate is a changed message, and no broken response.
        return json.loads(body)


def build_create_request(name: str, visibility_s: int) -> dict[str, Any]:
    """Builds the members of CreateQueue."""
    fifo = {"FifoQueue": "true"} if name.endswith(".fifo") else {}
    return {"QueueName": name, "Attributes": {"VisibilityTimeout": str(visibility_s), **fifo}}


def get_outcome(error: CallFailed) -> str:
    """Returns the `Observation.outcome` of a call that has raised this."""
    return "dropped" if isinstance(error, Dropped) else "unknown" if error.is_in_doubt or not error.status else "failed"


def get_reason(error: Exception) -> str:
    """Returns its text without the endpoint, and without the advice of `cqs.client` to start a server."""
    if isinstance(error.__cause__, ConnectionRefusedError):
        return "connection refused"
    return re.sub(r"^no answer from \S+ ", "", str(error))


def get_list(answer: dict[str, Any], name: str) -> list[dict[str, Any]]:
    """Returns a member that lists messages, and may be missing. Raises NotSqs."""
    found = answer.get(name) or []
    if not isinstance(found, list) or not all(isinstance(one, dict) for one in found):
        raise NotSqs(f"its {name} are no list of messages")
    return found


def to_text(value: object) -> str:
    """Returns a text that Parquet can hold."""
    return "" if not isinstance(value, str) else value if value.isascii() else value.encode(errors="replace").decode()


def encode_form(action: str, request: Mapping[str, Any]) -> bytes:
    """Encodes a request as the form body of the Query protocol."""
    version = "2010-03-31" if action in SNS_ACTIONS else "2012-11-05"
    return urlencode([("Action", action), ("Version", version), *_flatten(action, request)], errors="replace").encode()


def _flatten(action: str, request: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, object]]:
    maps = _OF_SNS if action in SNS_ACTIONS else _OF_SQS
    entries = f"{action}RequestEntries.member" if action in SNS_ACTIONS else f"{action}RequestEntry"
    for member, value in request.items():
        if member in maps:
            entry, key, text = maps[member]
            for number, (name, inner) in enumerate(value.items(), 1):
                yield from _flatten(action, {key: name, text: inner}, f"{prefix}{entry}.{number}.")
        elif isinstance(value, Mapping):
            yield from _flatten(action, value, f"{prefix}{member}.")
        elif isinstance(value, list):
            name = entries if member == "Entries" else member.removesuffix("s")
            yield from _flatten(action, {f"{name}.{number}": one for number, one in enumerate(value, 1)}, prefix)
        elif value is not None:
            yield prefix + member, value


def read_xml(body: bytes, action: str) -> dict[str, Any] | None:
    """Parses a response into the members that JSON would have. Returns none for XML that is no response to the action.
    Raises ElementTree.ParseError."""
    root = ElementTree.fromstring(body)
    if code := root.findtext(".//{*}Error/{*}Code"):
        return {"__type": code, "message": root.findtext(".//{*}Error/{*}Message")}
    if root.tag.rpartition("}")[2] != f"{action}Response":
        return None
    if (result := root.find(f"{{*}}{action}Result")) is None:
        result = ElementTree.Element("")

    def read_all(*paths: str) -> list[dict[str, Any]]:
        return [_read_members(one) for path in paths for one in result.findall("{*}" + path.replace("/", "/{*}"))]

    return _read_members(result) | {
        "Messages": read_all("Message"),
        "QueueUrls": [url.text for url in result.findall("{*}QueueUrl")],
        "Topics": read_all("Topics/member"),
        "Successful": read_all(f"{action}ResultEntry", "Successful/member"),
        "Failed": read_all("BatchResultErrorEntry", "Failed/member"),
    }


def _read_members(parent: ElementTree.Element) -> dict[str, Any]:
    attributes = {one.findtext("{*}Name"): one.findtext("{*}Value") for one in parent.findall("{*}Attribute")}
    return {**{one.tag.rpartition("}")[2]: one.text or "" for one in parent}, "Attributes": attributes}
