"""The wire form of ElasticMQ's statistics: `GET /statistics/queues` and `/statistics/queues/NAME`, in JSON."""

from urllib.parse import unquote

import msgspec

from cqs.api import urls
from cqs.api.errors import WireError
from cqs.api.operations import COUNT_QUEUES, DESCRIBE_QUEUE, Operation
from cqs.api.protocol import query_json
from cqs.api.protocol.codec import TRUNCATED
from cqs.api.protocol.sns import find_word
from cqs.api.request import Head, Reply, Request
from cqs.shapes.peers import CountQueuesRequest, CountQueuesResult, DescribeQueueRequest
from cqs.shapes.shape import Shape

_PATH = "/statistics/queues"


def is_for_statistics(request: Request) -> bool:
    """Returns whether a GET asks for ElasticMQ's statistics. A request that names an action is a call of the API, as at
    any other path."""
    return f"{urls.parse_path(request.target)}/".startswith(f"{_PATH}/") and not find_word(request, b"Action=")


class StatisticsCodec:
    """Reads the queue's name from the path, and writes ElasticMQ's JSON."""

    is_form = False

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        name = _parse_name(request)
        return (DESCRIBE_QUEUE, DescribeQueueRequest(name=name)) if name else (COUNT_QUEUES, CountQueuesRequest())

    def find_action(self, request: Request, head: Head) -> str:
        return (DESCRIBE_QUEUE if _parse_name(request) else COUNT_QUEUES).name

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        shown, is_truncated = (
            (output.queues, output.is_truncated) if type(output) is CountQueuesResult else (output, False)
        )
        more = (TRUNCATED,) if is_truncated else ()
        return Reply(200, msgspec.json.encode(shown), query_json.CONTENT_TYPE, request_id, more)

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        body = query_json.encode_error(entry, text, request_id)
        return Reply(entry.status, body, query_json.CONTENT_TYPE, request_id)


def _parse_name(request: Request) -> str:
    return unquote(urls.parse_path(request.target).removeprefix(_PATH).strip("/"))
