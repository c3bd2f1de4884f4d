"""STS's dialect of the Query protocol, on the same port as SQS's."""

from cqs.api.errors import InvalidAction, WireError
from cqs.api.operations import GET_CALLER_IDENTITY, Operation
from cqs.api.protocol import form
from cqs.api.protocol.query import read_parameters
from cqs.api.protocol.sns import SnsCodec, find_word
from cqs.api.request import Head, Reply, Request
from cqs.shapes.shape import Shape

VERSION = "2011-06-15"
_ACTION = GET_CALLER_IDENTITY.name
_THROTTLING = WireError("", "Throttling", 400)


def is_for_sts(request: Request) -> bool:
    """Recognizes a request for STS by its version, or without one by its action. The form is not parsed."""
    version = find_word(request, b"Version=")
    return version == VERSION if version else find_word(request, b"Action=") == _ACTION


class StsCodec(SnsCodec):
    """Reads GetCallerIdentity, and refuses every other action of STS."""

    namespace = f"https://sts.amazonaws.com/doc/{VERSION}/"

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        parameters = read_parameters(request, head)
        action = parameters.get("Action", "")
        if action != _ACTION:
            raise InvalidAction(action[:100], f"Of STS, this server has only {_ACTION}.")
        return GET_CALLER_IDENTITY, form.expand(GET_CALLER_IDENTITY.input, parameters)

    def find_action(self, request: Request, head: Head) -> str:
        return _ACTION if find_word(request, b"Action=") == _ACTION else ""

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        return super().write_error(_THROTTLING if entry.query_code == "RequestThrottled" else entry, text, request_id)
