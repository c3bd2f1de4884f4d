"""Matches a connection's answers to its requests, where the driver trusts the stream id alone.

An overloaded Cassandra (5.0.6, for one) drops a request that has waited for `native_transport_timeout`, and says so on
stream 0 instead of the request's own. The driver frees the id of every answer, also of one that nobody waits for:

    a on stream 7, b on stream 8 ──► both are dropped
    0 is freed, and freed again  ◄── "overloaded" on stream 0, twice; 7 and 8 are never freed
    c on stream 0, d on stream 0 ──►
    d gets the answer to c       ◄── rows, or "written"

So no request uses stream 0, and the driver sees only the first answer on a stream that is in use.

    "overloaded" on stream 0          Which request was dropped is not known. It times out, and after REPLACE_S the
                                      connection is closed, which frees its id. Until then the others get their answers.
    any other answer to no request,   The connection is closed at once.
    or one of the wrong form

The requests of a closed connection have an unknown outcome. The driver opens another, and does not take the node for
dead.
"""

import struct
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import msgspec
import structlog
from cassandra import OperationTimedOut
from cassandra.connection import Connection, ConnectionShutdown
from cassandra.protocol import (
    COMPRESSED_FLAG,
    RESULT_KIND_PREPARED,
    RESULT_KIND_ROWS,
    RESULT_KIND_VOID,
    BatchMessage,
    ErrorMessage,
    ExecuteMessage,
    OptionsMessage,
    OverloadedErrorMessage,
    PrepareMessage,
    ProtocolHandler,
    QueryMessage,
    ResultMessage,
    SupportedMessage,
)

REPLACE_S = 5.0
STREAMS_MAX = 24_000
"""A connection with this many unanswered requests is closed. At 32,767 the driver would block the event loop."""
UNANSWERED_BYTES_MAX = 10 << 20
"""The unanswered bytes at which a connection takes no more large requests. Cassandra stops reading from an address
whose requests hold a fortieth of its heap: 12.8 MiB of 512."""
SMALL_REQUEST_BYTES = 16 << 10
"""Requests up to this size are sent beyond UNANSWERED_BYTES_MAX too."""
_OVERLOADED = OverloadedErrorMessage.error_code.to_bytes(4)
_VOID_FRAME = (0, ResultMessage.opcode, RESULT_KIND_VOID.to_bytes(4))
"""The flags, opcode and body that answer nearly every write. They need no decoding."""
_VOID = ResultMessage(RESULT_KIND_VOID)
_HEADER = struct.Struct(">BBhBi")

Columns = Sequence[tuple[Any, ...]]
"""The keyspace, table, name and type of each column of a result."""

_log = structlog.get_logger("cqs.store")


class Request(msgspec.Struct, frozen=True, gc=False):
    """Holds a plain write that is already encoded, without its frame's header."""

    opcode: int
    body: bytes
    serial_consistency_level: None = None

    def encode(self, stream: int, version: int, compressor: Callable[[bytes], bytes] | None, **_: object) -> bytes:
        """Returns the frame, as the driver's encoder does for its own requests."""
        flags, body = (COMPRESSED_FLAG, compressor(self.body)) if compressor else (0, self.body)
        return _HEADER.pack(version, flags, stream, self.opcode, len(body)) + body


class CheckedConnection(Connection):  # type: ignore[misc]
    """Checks that each answer belongs to its request. It is the base class of the reactor's connections. Requests may
    be sent from any thread."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.request_ids.remove(0)
        self._unanswered: dict[int, int] = {}
        """The size of each request by its stream, also if its caller has given up."""
        self.unanswered_bytes = 0
        self._has_dropped = False

    def send_msg(
        self,
        msg: Any,
        request_id: int,
        cb: Callable[[Any], object],
        encoder: Callable[..., bytes] = ProtocolHandler.encode_message,
        decoder: Callable[..., Any] = ProtocolHandler.decode_message,
        result_metadata: Columns | None = None,
    ) -> int:
        """Sends a request, and returns its size. If it raises, nothing was sent and the id is free again."""
        encode = Request.encode if type(msg) is Request else encoder
        decode = partial(self._decode, decoder, msg, result_metadata)
        with self.lock:
            try:
                size: int = super().send_msg(msg, request_id, cb, encode, decode, result_metadata)
            except Exception:
                self._requests.pop(request_id, None)
                self.request_ids.append(request_id)
                raise
            self._unanswered[request_id] = size
            self.unanswered_bytes += size
            if len(self._unanswered) == STREAMS_MAX:
                self.create_timer(0, partial(self._replace, "has too many unanswered requests"))
        return size

    def process_msg(self, header: Any, body: bytes) -> None:
        """Passes on an answer only if a request is open on its stream. The driver calls this for each frame. Those on
        negative streams are the node's events."""
        if self.is_closed:
            return
        with self.lock:
            size = self._unanswered.pop(header.stream, 0)
            self.unanswered_bytes -= size
        if size or header.stream < 0:
            super().process_msg(header, body)
        elif header.stream or header.opcode != ErrorMessage.opcode or not body.startswith(_OVERLOADED):
            self._reject(f"answered on stream {header.stream}, where nothing was asked")
        elif not self._has_dropped:
            self._has_dropped = True
            _log.warning("store_overloaded", place=str(self.endpoint))
            self.create_timer(REPLACE_S, partial(self._replace, "is overloaded and has dropped requests"))

    def _decode(self, decoder: Callable[..., Any], request: Any, columns: Columns | None, *frame: object) -> Any:
        if type(request) is Request and frame[3:6] == _VOID_FRAME:
            return _VOID
        try:
            answer = decoder(*frame)
        except Exception as error:  # The driver would log the frame, with the bodies in it.
            return self._reject(f"sent an answer that can't be decoded ({type(error).__name__})")
        return answer if fits(request, columns, answer) else self._reject("sent an answer that fits another request")

    def _reject(self, reason: str) -> ConnectionShutdown:
        _log.error("store_answer_rejected", place=str(self.endpoint), reason=reason)
        self._replace(reason)
        return ConnectionShutdown(f"{self.endpoint} {reason}.")

    def _replace(self, reason: str) -> None:
        self.defunct(OperationTimedOut(reason, self.endpoint))  # For any other error the driver marks the host down.


def fits(request: Any, columns: Columns | None, answer: Any) -> bool:
    """Returns whether the answer has a form that this request can get. `columns`: those of a prepared query. Of
    prepared statements, only conditional writes have a serial consistency level. The driver checks its handshake
    itself."""
    if isinstance(answer, ErrorMessage):
        return True
    kind = answer.kind if isinstance(answer, ResultMessage) else None
    match request.opcode:
        case ExecuteMessage.opcode | BatchMessage.opcode:
            if request.serial_consistency_level:
                return bool(
                    kind == RESULT_KIND_ROWS and answer.column_names[:1] == ["[applied]"] and answer.parsed_rows
                )
            if columns:
                return kind == RESULT_KIND_ROWS and _list_names(answer.column_metadata or ()) == _list_names(columns)
            return bool(kind == RESULT_KIND_VOID)
        case PrepareMessage.opcode:
            return bool(kind == RESULT_KIND_PREPARED)
        case QueryMessage.opcode:
            return kind not in (None, RESULT_KIND_PREPARED)
        case OptionsMessage.opcode:
            return isinstance(answer, SupportedMessage)
    return kind is None


def _list_names(columns: Columns) -> list[tuple[Any, ...]]:
    return [column[:3] for column in columns]


def has_room(pool: Any) -> bool:
    """Returns whether a request above SMALL_REQUEST_BYTES may be sent over this pool of the driver. Attempts that timed
    out, or that another node answered first, have left their budget and still take up this node's memory."""
    return all(one.is_closed or one.unanswered_bytes < UNANSWERED_BYTES_MAX for one in pool.get_connections())


def count_unanswered(pool: Any) -> int:
    """Returns how many requests over this pool of the driver have no answer yet, also those that were given up."""
    return sum([one.in_flight for one in pool.get_connections()])
