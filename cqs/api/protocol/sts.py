"""STS's dialect of the Query protocol, on the same port as SQS's."""

from cqs.api.errors import InvalidAction, ValidationError, WireError
from cqs.api.operations import STS, Operation
from cqs.api.protocol import form
from cqs.api.protocol.query import read_parameters
from cqs.api.protocol.sns import SnsCodec, find_word
from cqs.api.request import Head, Reply, Request
from cqs.errors import MissingParameter
from cqs.shapes.shape import Shape

VERSION = "2011-06-15"
_OPERATIONS = {operation.name: operation for operation in STS}
_THROTTLING = WireError("", "Throttling", 400)


def is_for_sts(request: Request) -> bool:
    """Recognizes a request for STS by its version, or without one by its action. The form is not parsed."""
    version = find_word(request, b"Version=")
    return version == VERSION if version else find_word(request, b"Action=") in _OPERATIONS


class StsCodec(SnsCodec):
    """Reads the actions of STS that are served, and refuses all others."""

    namespace = f"https://sts.amazonaws.com/doc/{VERSION}/"

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        parameters = read_parameters(request, head)
        action = parameters.get("Action", "")
        if (operation := _OPERATIONS.get(action)) is None:
            raise InvalidAction(action[:100], f"Of STS, this server has only {' and '.join(_OPERATIONS)}.")
        try:
            return operation, form.expand(operation.input, parameters)
        except MissingParameter as error:
            raise ValidationError.of(error.parameter, "not be null") from error

    def find_action(self, request: Request, head: Head) -> str:
        return action if (action := find_word(request, b"Action=")) in _OPERATIONS else ""

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        return super().write_error(_THROTTLING if entry.query_code == "RequestThrottled" else entry, text, request_id)
