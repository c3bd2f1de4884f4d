"""Partial batch responses, filters and the limits of a mapping."""

import pytest

from cqs.errors import ConfigError
from cqs.trigger import Mapping
from cqs.trigger.events import Filters, FunctionError, read_failures


@pytest.mark.parametrize(
    "response", [b'{"batchItemFailures": []}', b'{"batchItemFailures": null}', b"{}", b"null", b"", b'{"status": 1}']
)
def test_these_responses_are_a_complete_success(response):
    assert read_failures(response, {"a"}) == set()


@pytest.mark.parametrize(
    "response",
    [
        b'{"batchItemFailures": [',
        b'"\xff"',
        b'"ok"',
        b'{"batchItemFailures": {}}',
        b'{"BatchItemFailures": [{"itemIdentifier": "a"}]}',
        b'{"batch_item_failure": [{"itemIdentifier": "a"}]}',
        b'{"batchItemFailures": ["a"]}',
        b'{"batchItemFailures": [{"itemIdentifier": ""}]}',
        b'{"batchItemFailures": [{"itemIdentifier": null}]}',
        b'{"batchItemFailures": [{"ItemIdentifier": "a"}]}',
        b'{"batchItemFailures": [{"itemIdentifier": "a"}, {"itemIdentifier": "other"}]}',
    ],
)
def test_these_responses_are_a_complete_failure(response):
    with pytest.raises(FunctionError):
        read_failures(response, {"a"})


@pytest.mark.parametrize(
    ("pattern", "body", "is_accepted"),
    [
        ({"body": {"n": [{"numeric": [">", 1]}]}}, '{"n": 2}', True),
        ({"body": {"n": [{"numeric": [">", 1]}]}}, '{"n": 1}', False),
        ({"body": {"n": [{"exists": False}]}}, "text", False),
        ({"body": [{"prefix": "te"}]}, "text", True),
        ({"body": [{"prefix": "{"}]}, '{"n": 1}', False),
        ({"messageAttributes": {"a.b": {"stringValue": ["x"]}}}, "text", True),
        ({"body": {"n": [1]}}, '{"n": 1, "deep": ' + "[" * 40 + "]" * 40 + "}", True),
    ],
)
def test_a_filter_reads_a_body_as_json_or_as_text(pattern, body, is_accepted):
    record = {"body": body, "messageAttributes": {"a.b": {"stringValue": "x"}}}
    assert Filters([{"body": ["other"]}, pattern]).accept(record) is is_accepted


@pytest.mark.parametrize("value", [r'"\ud83d"', "NaN"])
def test_a_body_that_only_lenient_readers_take_for_json_is_not_filtered_out(value):
    assert Filters([{"body": {"kind": ["tea"]}}]).accept({"body": f'{{"kind": "tea", "note": {value}}}'})


@pytest.mark.parametrize("patterns", [["{"], [{"body": [{"near": 1}]}], [{"kind": ["tea"]}], {"body": ["a"]}])
def test_a_filter_that_cannot_be_used_is_refused(patterns):
    with pytest.raises(ConfigError, match="filter"):
        Filters(patterns)


@pytest.mark.parametrize(
    ("queue", "options"),
    [("q", {"batch_size": 11}), ("q", {"timeout": 901}), ("q", {"concurrency": 0}), ("q.fifo", {"window": 1})],
)
def test_what_lambda_refuses_is_refused(queue, options):
    with pytest.raises(ConfigError):
        Mapping(queue, "app:handler", **options)
