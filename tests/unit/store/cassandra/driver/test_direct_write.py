"""Our requests are, byte for byte, those that the driver makes of the same writes."""

from typing import Any

import pytest
from cassandra import ConsistencyLevel, cqltypes
from cassandra.protocol import BatchMessage, ColumnMetadata, ExecuteMessage, ProtocolHandler
from cassandra.query import BatchType, PreparedStatement
from hypothesis import given
from hypothesis import strategies as st

from cqs.store.cassandra.driver.connect import PROTOCOL_VERSION
from cqs.store.cassandra.driver.direct_write import Packer, Unpackable, build_request
from cqs.store.cassandra.statements import FREQUENT, INSERT_MESSAGE, UNSET, Write

TYPES = (cqltypes.LongType, cqltypes.Int32Type, cqltypes.ShortType, cqltypes.VarcharType, cqltypes.BytesType)
COLUMNS = [ColumnMetadata("cqs", "messages", f"c{place}", kind) for place, kind in enumerate(TYPES)]
PREPARED = PreparedStatement(COLUMNS, b"i" * 16, [0, 2], "", "cqs", PROTOCOL_VERSION, [], None)
QUORUM = ConsistencyLevel.EACH_QUORUM


def signed(bits: int) -> st.SearchStrategy[int]:
    return st.integers(-(1 << bits - 1), (1 << bits - 1) - 1)


absent = st.sampled_from([None, UNSET])
rows = st.tuples(signed(64), signed(32) | absent, signed(16), st.text() | absent, st.binary() | absent)


def frame_of(request: object, compressor=None) -> bytes:
    return bytes(ProtocolHandler.encode_message(request, 7, PROTOCOL_VERSION, compressor, False))


def encode(prepared: PreparedStatement, *batch: tuple[Any, ...], compressor=None) -> bytes:
    writes = [Write(INSERT_MESSAGE, values) for values in batch]
    return build_request(writes, {INSERT_MESSAGE: Packer(prepared)}, QUORUM).encode(7, PROTOCOL_VERSION, compressor)


def test_no_statement_needs_a_timestamp_from_its_request() -> None:
    assert all("TIMESTAMP ?" in statement.cql for statement in FREQUENT)


@given(rows)
def test_a_single_write_and_its_partition_key_are_the_drivers(values: tuple[Any, ...]) -> None:
    packer, bound = Packer(PREPARED), PREPARED.bind(values)

    theirs = ExecuteMessage(PREPARED.query_id, bound.values, QUORUM)

    assert encode(PREPARED, values) == frame_of(theirs)
    assert encode(PREPARED, values, compressor=bytes.upper) == frame_of(theirs, bytes.upper)
    assert packer.pack_key(values) == bound.routing_key


@given(rows)
def test_a_write_of_integers_alone_is_the_drivers(values: tuple[Any, ...]) -> None:
    prepared = PreparedStatement(COLUMNS[:3], b"i" * 16, [0, 2], "", "cqs", PROTOCOL_VERSION, [], None)

    theirs = ExecuteMessage(prepared.query_id, prepared.bind(values[:3]).values, QUORUM)

    assert encode(prepared, values[:3]) == frame_of(theirs)


@given(st.lists(signed(64)))
def test_a_write_with_a_list_is_the_drivers(keys: list[int]) -> None:
    listed = ColumnMetadata("cqs", "messages", "in(at)", cqltypes.ListType.apply_parameters([cqltypes.LongType]))
    prepared = PreparedStatement([*COLUMNS[:3], listed], b"i" * 16, [0, 2], "", "cqs", PROTOCOL_VERSION, [], None)
    values = (1, 2, 3, keys)

    theirs = ExecuteMessage(prepared.query_id, prepared.bind(values).values, QUORUM)

    assert encode(prepared, values) == frame_of(theirs)


@given(st.lists(rows, min_size=2, max_size=5))
def test_a_batch_is_the_drivers(batch: list[tuple[Any, ...]]) -> None:
    queries = [(True, PREPARED.query_id, PREPARED.bind(values).values) for values in batch]

    assert encode(PREPARED, *batch) == frame_of(BatchMessage(BatchType.UNLOGGED, queries, QUORUM))


@pytest.mark.parametrize(
    "values",
    [(1 << 63, 0, 0, "", b""), (0, 0, 0, "\ud800", b""), (0, 0, 0, b"", b""), (0, 0, 0, "", ""), (0, 0, 0, "")],
    ids=["too large", "no Unicode", "bytes for text", "text for bytes", "too few"],
)
def test_values_that_do_not_fit_their_columns_are_refused(values: tuple[Any, ...]) -> None:
    with pytest.raises(Unpackable):
        encode(PREPARED, values)
