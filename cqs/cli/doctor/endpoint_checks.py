"""Calls the servers through their URL as a client would, and reports what a proxy or a load balancer in between breaks.

It uses only a queue of its own, and deletes only the messages that it has sent. The queue has the same name each
time, so that a key which may not delete queues does not pile them up.
"""

import secrets
import time
from functools import partial
from urllib.parse import urlsplit

from cqs.cli.doctor.running_server import ask_readiness
from cqs.client import CallFailed, Client
from cqs.model import limits
from cqs.util.finding import Finding, error, ok, warning

POLL_S = limits.WAIT_S_MAX
RETENTION_S = 61
"""The retention of the doctor's queue, which removes the messages of a run that was killed. The value is unusual, so
that CreateQueue fails if somebody else's queue has the name."""
_LARGE_BODY = '"' * 2**20
"""The largest message. JSON escapes each of its characters, which doubles it."""
_PASS_HOST = "let the proxy pass on the Host header (nginx: `proxy_set_header Host $http_host;`)"
_ALLOW_BODIES = "let the proxy take 8 MB (nginx: `client_max_body_size 8m;`), and keep body_max at its default"
_WAIT_LONGER = "let the proxy wait 90 s for an answer (nginx: `proxy_read_timeout 90s;`, HAProxy: `timeout server 90s`)"
CHECK_BALANCER = "check that a server is ready, and that the load balancer can resolve its name and reach it"


def check_endpoint(client: Client, prefix: str = "") -> list[Finding]:
    """Tries a small message, a long poll and the largest message through the client's endpoint, which takes longer than
    POLL_S. The client must not repeat calls, nor look for other nodes. `prefix` begins the queue's name."""
    return _Trial(client, prefix).run()


class _Trial:
    """Runs the checks once, through one URL."""

    def __init__(self, client: Client, prefix: str) -> None:
        self._client = client
        self._part = f"endpoint {client.endpoint}"
        self._has_prefix = bool(prefix)
        self._stem = f"{prefix}-cqs-doctor" if prefix else "cqs-doctor"

    def run(self) -> list[Finding]:
        unused = f"{self._stem}-{secrets.token_hex(8)}"
        try:
            url = self._create_queue(unused)
        except CallFailed as failure:
            refusal = self._explain("creating a queue", failure)
            return [refusal, *(self._probe_body_limit(unused) if failure.code else ())]
        if not isinstance(url, str):
            return [error(self._part, "whatever answers there is not a queue server", "check the URL")]
        found = self._check_queue_url(url)
        try:
            found.append(self._pass_message(url, "a small message", "cqs doctor"))
            if not found[-1].to_do:
                found.append(self._poll(url))
                found.append(self._pass_message(url, "a message of 1 MiB (2 MiB on the wire)", _LARGE_BODY))
        finally:
            found += self._delete_queue(url)
        return found + self._list_troubles()

    def _list_troubles(self) -> list[Finding]:
        """Passes on what /ready says, since calls succeed on a degraded server too."""
        state = ask_readiness(self._client.endpoint.rstrip("/"), is_local=False) or {}
        return [
            warning(self._part, f"the server that answered is degraded: {one}", "see that server's log")
            for one in state.get("troubles", ())
        ]

    def _create_queue(self, unused: str) -> object:
        """Creates the doctor's queue, and returns what is given as its URL. Raises CallFailed."""
        create = partial(self._client.call, "CreateQueue", Attributes={"MessageRetentionPeriod": str(RETENTION_S)})
        try:
            return create(QueueName=self._stem).get("QueueUrl")
        except CallFailed as failure:
            if not failure.code.endswith("QueueDeletedRecently"):
                raise
        return create(QueueName=unused).get("QueueUrl")

    def _probe_body_limit(self, unused: str) -> list[Finding]:
        """Sends the largest message to a queue that does not exist. A proxy's limit shows even while the server refuses
        every call."""
        try:
            self._client.call("SendMessage", QueueUrl=unused, MessageBody=_LARGE_BODY)
        except CallFailed as failure:
            if failure.status == 413:
                return [self._explain("sending a message of 1 MiB", failure)]
        return []

    def _check_queue_url(self, url: str) -> list[Finding]:
        if _parse_origin(url) == _parse_origin(self._client.endpoint):
            return []
        text = f"queue URLs begin with {url.rsplit('/', 2)[0]}, and some SDKs send their calls there"
        return [warning(self._part, text, f"unless that is intended, set public_url, or {_PASS_HOST}")]

    def _pass_message(self, url: str, what: str, body: str) -> Finding:
        step = "sending"
        try:
            sent = self._client.call("SendMessage", QueueUrl=url, MessageBody=body)
            step = "receiving"
            if (message := self._wait_for(url, sent["MessageId"])) is None:
                to_do = "check that all servers behind this URL share one store, and that no consumer reads this queue"
                return error(self._part, f"{what} was sent, but did not arrive", to_do)
            step = "deleting"
            self._client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        except CallFailed as failure:
            is_upload = step == "sending" and body is _LARGE_BODY
            return self._explain(f"{step} {what}", failure, _ALLOW_BODIES if is_upload else "")
        if message["Body"] != body:
            return error(self._part, f"{what} arrived changed", "let the proxy pass bodies on as they are")
        return ok(self._part, f"{what} was sent, received and deleted")

    def _wait_for(self, url: str, message_id: str) -> dict[str, str] | None:
        for _ in range(limits.WAIT_S_MAX):
            for message in self._receive(url, 1):
                if message["MessageId"] == message_id:
                    return message
        return None

    def _receive(self, url: str, wait_s: int) -> list[dict[str, str]]:
        """Receives from the doctor's queue. It hides messages only briefly, since one may be that of a run on another
        machine."""
        answer = self._client.call(
            "ReceiveMessage",
            wait_s=wait_s,
            QueueUrl=url,
            WaitTimeSeconds=wait_s,
            MaxNumberOfMessages=10,
            VisibilityTimeout=2,
        )
        return list(answer.get("Messages", ()))

    def _poll(self, url: str) -> Finding:
        what, began_s = f"a long poll of {POLL_S} s", time.monotonic()
        try:
            messages = self._receive(url, POLL_S)
        except CallFailed as failure:
            return self._explain(f"after {time.monotonic() - began_s:.0f} s, {what}", failure, _WAIT_LONGER)
        if messages or time.monotonic() - began_s < POLL_S - 1:
            text = f"{what} ended early; another run's message may have arrived, or a server may have stopped"
            return warning(self._part, text, "try again in a minute")
        return ok(self._part, f"{what} was answered")

    def _delete_queue(self, url: str) -> list[Finding]:
        try:
            self._client.call("DeleteQueue", QueueUrl=url)
        except CallFailed as failure:
            if _is_denied(failure):
                return [ok(self._part, f"the queue {url} stays, since this key lacks sqs:DeleteQueue")]
            if not failure.is_not_found:
                return [warning(self._part, f"the queue {url} was not deleted: {failure}", "delete it")]
        return []

    def _explain(self, step: str, failure: CallFailed, if_cut_off: str = "") -> Finding:
        """Turns a failed call into a finding with its likely remedy. `if_cut_off` is the remedy for a call that was
        ended on its way."""
        reason, to_do = str(failure), "check the URL and the key, and read the logs of the proxy and the server"
        if failure.status == 413:
            reason, to_do = "the request is too large (status 413)", _ALLOW_BODIES
        elif if_cut_off and not failure.code and failure.status in (0, 408, 502, 504):
            reason, to_do = f"status {failure.status}" if failure.status else "it got no answer", if_cut_off
        elif failure.status == 502:
            to_do = f"{CHECK_BALANCER}, by https if the server has a tls_cert and by http otherwise"
        elif failure.status in (503, 504):
            to_do = CHECK_BALANCER
        elif failure.code == "SignatureDoesNotMatch":
            to_do = f"if the secret and this machine's clock are right, {_PASS_HOST}"
        elif failure.code.startswith(("QueueAlreadyExists", "QueueNameExists")):
            to_do = f"somebody else has made the queue {self._stem}: give another --queue-prefix"
        elif failure.is_not_found:
            to_do = "give simultaneous runs a --queue-prefix each, and check that all servers there share one store"
        elif _is_denied(failure):
            to_do = f"the key needs sqs:CreateQueue, SendMessage, ReceiveMessage and DeleteMessage on {self._stem}*"
            if not self._has_prefix:
                to_do += "; if it has these permissions only on other names, such as jobs*, give --queue-prefix jobs"
        return error(self._part, f"{step} failed: {reason}", to_do)


def _is_denied(failure: CallFailed) -> bool:
    return failure.code.startswith("AccessDenied")


def _parse_origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)
