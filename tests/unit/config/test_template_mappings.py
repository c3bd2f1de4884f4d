"""The event source mappings of CloudFormation templates."""

from dataclasses import replace
from pathlib import Path

import pytest

from cqs.config.cloudformation.mappings import read_mappings
from cqs.config.cloudformation.template import Stack
from cqs.errors import ConfigError

TEMPLATES = Path(__file__).with_name("templates")


def test_sams_events_are_mappings_with_their_function_and_its_globals():
    order, large, paid, everything = read_mappings(
        TEMPLATES / "sam.yaml", Stack({"Stage": "prod"}, endpoint="http://q")
    )
    assert (order.queue, order.batch_size, order.window_seconds, order.concurrency_max) == ("orders-prod", 25, 2, 3)
    assert order.reports_item_failures
    assert order.filters == ('{"body": {"kind": ["tea"]}}',)
    function = order.function
    assert (function.name, function.handler, function.timeout_seconds) == ("Work", "app.handle", 20)
    assert function.code_directory == TEMPLATES / "src"
    assert function.environment == {"STAGE": "prod", "QUEUE": "http://q/000000000000/orders-prod"}
    assert list(function.unresolved) == ["TABLE", "SECRET"]
    assert (large.queue, large.batch_size, large.is_enabled) == ("WorkLargeQueue", 10, True)
    assert paid.queue == "WorkPaidQueue.fifo"
    assert (everything.queue, everything.batch_size, everything.is_enabled) == ("orders-prod", 5, False)


@pytest.mark.parametrize(
    ("name", "function"), [("cdk.json", "WorkBF636A8B"), ("serverless.json", "shop-dev-work")], ids=["alias", "arn"]
)
def test_mapping_finds_its_function(name, function):
    (mapping,) = read_mappings(TEMPLATES / name, Stack())
    assert (mapping.queue, mapping.batch_size, mapping.reports_item_failures) == ("orders-dev", 5, True)
    assert mapping.function.name == function
    assert mapping.function.handler.endswith("app.handle")


def test_sams_mappings_are_those_of_its_translator():
    def read(name):
        found = read_mappings(TEMPLATES / name, Stack())
        return {one.logical_id: replace(one, function=replace(one.function, code_directory=None)) for one in found}

    ours, theirs = read("sam.yaml"), read("sam-translated.json")
    # The translator drops a literal `Enabled: false` of an SqsSubscription, against its own reference.
    theirs["WorkAllEventSourceMapping"] = replace(theirs["WorkAllEventSourceMapping"], is_enabled=False)
    assert ours == theirs


@pytest.mark.parametrize(
    ("written", "words"),
    [
        ("enabled: false", "write Enabled"),
        ("FilterCritera: {}", "write FilterCriteria"),
        ("FunctionResponseTypes: [ReportBatchItemFailure]", "must be ReportBatchItemFailures"),
    ],
)
def test_a_misspelling_that_would_delete_messages_is_refused(tmp_path, written, words):
    event = "{Type: SQS, Properties: {Queue: 'arn:aws:sqs:us-east-1:000000000000:q', " + written + "}}"
    function = "{Type: AWS::Serverless::Function, Properties: {Events: {E: " + event + "}}}"
    (file := tmp_path / "t.yaml").write_text("Resources: {F: " + function + "}")

    with pytest.raises(ConfigError, match=words):
        read_mappings(file, Stack())
