"""Renders API calls as commands to paste: `cqs`, AWS CLI, boto3 and curl.

    SendMessage {"QueueUrl": "http://h/000000000000/orders", "MessageBody": "hi"}   ──►   cqs send orders hi

Every value is quoted for its language. The AWS CLI fetches arguments that look like a URL (`file://…`), so such calls
use --cli-input-json, which fetches nothing. Actions that AWS does not have are rendered only for `cqs` and curl.
"""

import json
import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from cqs.model.action_table import EXTENSIONS
from cqs.model.queue import Queue, name_of_arn

from .context import RequestContext

Params = Mapping[str, object]


Snippets = list[tuple[str, str]]
ELLIPSIS = "\u2026"
"""A placeholder that the user has to fill in."""
_WORD = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
_COMMAND = re.compile(r"\A(redis )?\S+")
"""The words that options follow."""
_FETCHED = re.compile(r"(file|fileb|https?)://", re.IGNORECASE)
_READ_BY_CQS = re.compile(r"=file://|(\A|=)-\Z")
_LINE_END = "\n"
_KEYS = '--user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY"'


class Names(NamedTuple):
    """Decides how `cqs` refers to a queue: by its name in the `home` account, else by its URL."""

    endpoint: str
    home: str

    def of_url(self, url: str) -> str:
        return url.removeprefix(f"{self.endpoint}/{self.home}/")

    def of_arn(self, arn: str) -> str:
        name = name_of_arn(arn)
        return self.of_url(f"{self.endpoint}/{name.account}/{name.name}") if name is not None else arn


def snippets(context: RequestContext, *calls: tuple[str, Params], cqs: str = "") -> Snippets:
    """Renders the calls for each tool, as pairs of title and text. A call is an action and its parameters, by their API
    names. `cqs` gives the words after `cqs`, if they can't be derived from the parameters."""
    region = context.console.engine.tuning.region
    found = []
    own = (
        [_cqs(context, cqs)]
        if cqs
        else [_cqs(context, words) for call in calls if (words := _cqs_arguments(context, *call))]
    )
    if cqs or len(own) == len(calls):
        found.append(("cqs", "\n".join(own)))
    if not any(action in EXTENSIONS for action, _ in calls):
        commands = [
            _key_variables(context) + _cli(context.endpoint, region, action, params) for action, params in calls
        ]
        lines = ["import boto3", "", _client(context, region), *(_boto3(action, params) for action, params in calls)]
        found += [("AWS CLI", "\n".join(commands)), ("boto3", "\n".join(lines))]
    credentials = _curl_credentials(context, region)
    found.append(("curl", "\n".join(_curl(context.endpoint, credentials, action, params) for action, params in calls)))
    return found


def labelled_snippets(context: RequestContext, *acts: tuple[str, str, Params]) -> Snippets:
    """Renders several independent actions of a page: label, action and parameters of each."""
    return [
        (f"{name}: {title}", text)
        for name, action, params in acts
        for title, text in snippets(context, (action, params))
    ]


def queue_url(context: RequestContext, queue: Queue) -> str:
    """Returns the queue's URL for API clients."""
    return f"{context.endpoint}/{queue.account}/{queue.name}"


def named(context: RequestContext, arn: str) -> str:
    """Returns how `cqs` refers to the queue."""
    return Names(context.endpoint, context.console.about.home).of_arn(arn)


def _cqs_arguments(context: RequestContext, action: str, params: Params) -> str:
    words = to_cqs_arguments(action, params, Names(context.endpoint, context.console.about.home))
    return shlex.join(words) if words is not None else ""


def _cqs(context: RequestContext, words: str) -> str:
    return _COMMAND.sub(lambda found: f"cqs {found[0]} --endpoint {shlex.quote(context.endpoint)}", words)


def _cli(endpoint: str, region: str, action: str, params: Params) -> str:
    words = ["aws", "--endpoint-url", endpoint, "--region", region, "sqs", _kebab(action)]
    if any(isinstance(value, str) and _FETCHED.match(value) for name, value in params.items() if name != "QueueUrl"):
        return shlex.join([*words, "--cli-input-json", json.dumps(params, ensure_ascii=False)])
    for name, value in params.items():
        words.append(f"--{_kebab(name)}")
        words.append(value if isinstance(value, str) else json.dumps(value, ensure_ascii=False))
    return shlex.join(words)


def _boto3(action: str, params: Params) -> str:
    arguments = "".join(f"\n    {name}={value!r}," for name, value in params.items())
    return f"print(sqs.{_kebab(action).replace('-', '_')}({arguments}{arguments and _LINE_END}))"


def _key_variables(context: RequestContext) -> str:
    """Returns the variables with dummy keys that precede a command in open mode. AWS's tools require keys, and in open
    mode any keys will do."""
    return f"AWS_ACCESS_KEY_ID={context.account} AWS_SECRET_ACCESS_KEY=any " if _is_open(context) else ""


def _client(context: RequestContext, region: str) -> str:
    keys = f", aws_access_key_id={context.account!r}, aws_secret_access_key='any'" if _is_open(context) else ""
    return f"sqs = boto3.client('sqs', endpoint_url={context.endpoint!r}, region_name={region!r}{keys})"


def _is_open(context: RequestContext) -> bool:
    return context.console.about.mode == "open"


def _curl_credentials(context: RequestContext, region: str) -> str:
    """Returns curl's credentials options, where the server needs them."""
    about = context.console.about
    if _is_open(context):
        return f"--aws-sigv4 aws:amz:{region}:sqs --user {context.account}:any" if context.account != about.home else ""
    return f"--aws-sigv4 aws:amz:{region}:sqs {_KEYS}"


def _curl(endpoint: str, credentials: str, action: str, params: Params) -> str:
    """Renders the call as a curl command. curl's `-d` reads an argument that begins with @ from a file; JSON begins
    with a brace."""
    headers = shlex.join(["-H", "Content-Type: application/x-amz-json-1.0", "-H", f"X-Amz-Target: AmazonSQS.{action}"])
    body = shlex.join(["-d", json.dumps(params, ensure_ascii=False)])
    return " ".join(one for one in ("curl", shlex.quote(endpoint + "/"), credentials, headers, body) if one)


def _kebab(name: str) -> str:
    return _WORD.sub("-", name).lower()


_Translator = Callable[[Mapping[str, Any], Names], list[str] | None]


def to_cqs_arguments(action: str, params: Params, names: Names) -> list[str] | None:
    """Returns the words after `cqs`; None = there is no such command, or it would read a file or standard input in
    place of a value."""
    translate = _ACTIONS.get(action)
    words = translate(params, names) if translate is not None else None
    return None if words is None or any(map(_READ_BY_CQS.search, words)) else words


def _line(command: str, options: list[str], *given: str) -> list[str]:
    """Assembles the words of a command. Positional arguments come last, after `--` if one looks like an option."""
    end = ["--"] if any(one.startswith("-") for one in given) else []
    return [command, *options, *end, *given]


def _each(option: str, pairs: Mapping[str, str]) -> list[str]:
    return [word for name, value in pairs.items() for word in (option, f"{name}={value}")]


def _option(option: str, value: object) -> list[str]:
    return [] if value is None else [option, str(value)]


def _create(params: Mapping[str, Any], names: Names) -> list[str]:
    options = _each("-a", params.get("Attributes", {})) + _each("-t", params.get("tags", {}))
    return _line("create", options, params["QueueName"])


def _set(params: Mapping[str, Any], names: Names) -> list[str]:
    options = _each("-a", params.get("Attributes", {})) + _each("-t", params.get("Tags", {}))
    for key in params.get("TagKeys", ()):
        options += ["--untag", key]
    return _line("set", options, names.of_url(params["QueueUrl"]))


def _send(params: Mapping[str, Any], names: Names) -> list[str] | None:
    attributes = params.get("MessageAttributes", {})
    if any(one["DataType"] != "String" for one in attributes.values()):
        return None
    options = _each("-a", {name: one["StringValue"] for name, one in attributes.items()})
    options += _option("--delay", params.get("DelaySeconds")) + _option("--group", params.get("MessageGroupId"))
    options += _option("--dedup-id", params.get("MessageDeduplicationId"))
    return _line("send", options, names.of_url(params["QueueUrl"]), params["MessageBody"])


def _receive(params: Mapping[str, Any], names: Names) -> list[str]:
    options = _option("-n", params.get("MaxNumberOfMessages")) + _option("--wait", params.get("WaitTimeSeconds"))
    return _line("receive", options, names.of_url(params["QueueUrl"]))


def _peek(params: Mapping[str, Any], names: Names) -> list[str]:
    options = _option("--state", params.get("State")) + _option("--contains", params.get("ContainsText"))
    return _line("peek", options, names.of_url(params["QueueUrl"]))


def _resend(params: Mapping[str, Any], names: Names) -> list[str] | None:
    if "MessageAttributes" in params:
        return None
    target = params.get("DestinationQueueUrl")
    options = _option("--to", target if target is None else names.of_url(target)) + _option(
        "--body", params.get("MessageBody")
    )
    options += _option("--group", params.get("MessageGroupId"))
    options += ["--delete"] if params.get("DeleteOriginal") else []
    return _line("resend", options, names.of_url(params["QueueUrl"]), params["MessageId"])


def _change(params: Mapping[str, Any], names: Names) -> list[str]:
    options = _option("--for", params.get("VisibilityTimeout"))
    return _line("change", options, names.of_url(params["QueueUrl"]), params["Change"], *params["MessageIds"])


def _redrive(params: Mapping[str, Any], names: Names) -> list[str]:
    target = params.get("DestinationArn")
    options = _option("--to", target if target is None else names.of_arn(target))
    options += _option("--rate", params.get("MaxNumberOfMessagesPerSecond"))
    return _line("redrive", options, names.of_arn(params["SourceArn"]))


_ACTIONS: Mapping[str, _Translator] = {
    "AddRedisServer": lambda params, names: ["redis", *_line("add", [], params["Address"])],
    "ChangeMessages": _change,
    "CreateQueue": _create,
    "DeleteQueue": lambda params, names: _line("delete", ["--yes"], names.of_url(params["QueueUrl"])),
    "DrainNode": lambda params, names: ["drain"] if params.get("Draining", True) else ["drain", "--undo"],
    "GetQueueAttributes": lambda params, names: _line("set", [], names.of_url(params["QueueUrl"])),
    "ListQueues": lambda params, names: ["ls", "-l"],
    "ListRedisServers": lambda params, names: ["redis", "list"],
    "PauseQueue": lambda params, names: _line("pause", [], names.of_url(params["QueueUrl"])),
    "PeekMessages": _peek,
    "PurgeQueue": lambda params, names: _line("purge", ["--yes"], names.of_url(params["QueueUrl"])),
    "ReceiveMessage": _receive,
    "RemoveRedisServer": lambda params, names: ["redis", *_line("remove", [], params["Address"])],
    "ResendMessage": _resend,
    "SendMessage": _send,
    "SetQueueAttributes": _set,
    "StartMessageMoveTask": _redrive,
    "TagQueue": _set,
    "UntagQueue": _set,
}
