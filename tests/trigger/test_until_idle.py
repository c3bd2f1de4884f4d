"""Handlers in the test's own process."""

import hashlib
import json

import pytest

from cqs.client import CallFailed
from cqs.errors import ConfigError, CqsError
from cqs.trigger import Mapping, read_template, run_until_idle

pytestmark = pytest.mark.slow


class Handler:
    """Keeps the bodies of each call, and reports those that start with "bad"."""

    def __init__(self):
        self.calls, self.sizes = [], []

    def __call__(self, event, context):
        self.calls.append([one["body"][:8].strip() for one in event["Records"]])
        self.sizes.append(len(json.dumps(event, separators=(",", ":"))))
        failed = [one for one in event["Records"] if one["body"].startswith("bad")]
        return {"batchItemFailures": [{"itemIdentifier": one["messageId"]} for one in failed]}


def test_a_handler_gets_lambdas_event_and_context(create):
    queue, calls = create("q"), []
    attributes = {"s": {"DataType": "Number", "StringValue": "1"}, "b": {"DataType": "Binary", "BinaryValue": "AAE="}}
    queue.send("tea", MessageAttributes=attributes)

    assert run_until_idle(Mapping(queue.url, lambda *given: calls.append(given), name="brew")) == {"completed": 1}

    ((event, context),) = calls
    (record,) = event["Records"]
    lists = {"stringListValues": [], "binaryListValues": []}
    assert record["messageAttributes"] == {
        "s": {"stringValue": "1", "dataType": "Number", **lists},
        "b": {"binaryValue": "AAE=", "dataType": "Binary", **lists},
    }
    assert (record["body"], record["md5OfBody"]) == ("tea", hashlib.md5(b"tea").hexdigest())
    assert record["eventSourceARN"] == f"arn:aws:sqs:{record['awsRegion']}:000000000000:q"
    assert record["attributes"].keys() >= {"ApproximateReceiveCount", "SentTimestamp", "SenderId"}
    assert context.invoked_function_arn.endswith(":function:brew")
    assert queue.count() == (0, 0)


def test_a_reported_message_returns_after_the_visibility_timeout_and_ends_as_a_dead_letter(create, cqs_server):
    dead, handler = create("dead"), Handler()
    policy = {"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:dead", "maxReceiveCount": 2}
    create("q", RedrivePolicy=json.dumps(policy)).send("good", "bad")
    mapping = Mapping("q", handler, report_batch_item_failures=True)

    assert run_until_idle(mapping) == {"completed": 1, "failed": 1}
    assert run_until_idle(mapping) == {}
    cqs_server.advance(601)
    assert run_until_idle(mapping) == {"failed": 1}
    cqs_server.advance(601)
    assert run_until_idle(mapping) == {}
    assert dead.count() == (1, 0)


def test_a_report_counts_only_if_the_mapping_asks_for_it(create):
    create("q").send("bad")
    assert run_until_idle(Mapping("q", Handler())) == {"completed": 1}


def test_an_error_fails_the_whole_batch_once_even_without_a_visibility_timeout(create):
    queue = create("q", VisibilityTimeout="0")
    queue.send("a", "b")
    assert run_until_idle(Mapping("q", lambda *_: 1 / 0)) == {"failed": 2}
    assert queue.count() == (2, 0)


def test_a_batch_is_gathered_from_many_receives_and_filtered(create):
    queue, handler = create("q"), Handler()
    queue.send("other", *(f"m{n}" for n in range(25)))
    mapping = Mapping("q", handler, batch_size=22, window=300, filters=[{"body": [{"prefix": "m"}]}])

    assert run_until_idle(mapping) == {"completed": 25, "filtered": 1}
    assert sorted(map(len, handler.calls)) == [3, 22]
    assert queue.count() == (0, 0)


def test_a_fifo_group_runs_in_order_and_stops_at_a_failure(create):
    queue, handler = create("q.fifo"), Handler()
    queue.send("a1", "a2", "a3", MessageGroupId="a")
    queue.send("bad", "b2", MessageGroupId="b")

    outcomes = run_until_idle(Mapping("q.fifo", handler, batch_size=1, report_batch_item_failures=True))

    assert outcomes == {"completed": 3, "failed": 1}
    assert [call for call in handler.calls if call != ["bad"]] == [["a1"], ["a2"], ["a3"]]


@pytest.mark.parametrize(
    ("name", "sizes", "outcomes"),
    [("q", [5, 2], {"completed": 6, "failed": 1}), ("q.fifo", [5], {"completed": 4, "failed": 3})],
)
def test_an_event_is_split_at_six_megabytes_and_overtakes_no_failure_of_its_group(create, name, sizes, outcomes):
    queue, handler = create(name), Handler()
    queue.send(*(body.ljust(2**20) for body in ("1", "2", "3", "4", "bad", "6", "7")), MessageGroupId="a")

    assert run_until_idle(Mapping(name, handler, report_batch_item_failures=True)) == outcomes
    assert list(map(len, handler.calls)) == sizes
    assert max(handler.sizes) <= 6 * 2**20


def test_what_a_function_sends_to_another_queue_or_a_pool_is_handled_in_the_same_run(create):
    first, handler = create("first"), Handler()
    pool = first.client.create_queue("pool", tags={"cqs:pool": "true"})
    first.send("a")

    def forward(event, context):
        first.client.call("SendMessage", QueueUrl=pool, MessageBody="b")

    assert run_until_idle(Mapping("pool", handler), Mapping("first", forward)) == {"completed": 2}
    assert handler.calls == [["b"]]


@pytest.mark.parametrize("name", ["q", "q.fifo"])
@pytest.mark.parametrize("tags", [{"cqs:rate": "20"}, {"cqs:concurrency": "1"}])
def test_messages_that_a_limit_holds_back_are_waited_for(create, name, tags):
    queue = create(name)
    queue.client.call("TagQueue", QueueUrl=queue.url, Tags=tags)
    queue.send(*"abcdef", MessageGroupId="g")

    assert run_until_idle(Mapping(name, Handler())) == {"completed": 6}


def test_a_run_fails_if_its_failed_messages_use_up_the_concurrency(create):
    queue = create("q")
    queue.client.call("TagQueue", QueueUrl=queue.url, Tags={"cqs:concurrency": "1"})
    queue.send("bad", "good")

    with pytest.raises(CqsError, match="q: some messages stay untried"):
        run_until_idle(Mapping("q", Handler(), report_batch_item_failures=True))


def test_a_queue_that_is_missing_or_deletes_at_each_receive_is_refused(create):
    client = create("other").client
    with pytest.raises(CallFailed, match="create the queue q"):
        run_until_idle(Mapping("q", Handler()))
    client.create_queue("q", tags={"cqs:delivery": "single"})
    with pytest.raises(CallFailed, match="single"):
        run_until_idle(Mapping("q", Handler()))


def test_a_lease_that_ran_out_during_a_call_is_reported(create, cqs_server):
    create("q.fifo").send("slow", MessageGroupId="a")

    def handler(event, context):
        if event["Records"][0]["attributes"]["ApproximateReceiveCount"] == "1":
            cqs_server.advance(601)

    with pytest.raises(CqsError, match="refused to delete 1 message"):
        run_until_idle(Mapping("q.fifo", handler, concurrency=1))


TEMPLATE = """
Transform: AWS::Serverless-2016-10-31
Resources:
  Teas: {Type: AWS::SQS::Queue}
  Brew:
    Type: AWS::Serverless::Function
    Properties:
      {Runtime: python3.12, CodeUri: src, Handler: app.handler, Timeout: 100,
       Environment: {Variables: {QUEUE: !Ref Teas}},
       Events: {
         Enabled: {Type: SQS, Properties: {Queue: !GetAtt Teas.Arn, BatchSize: 1,
           FilterCriteria: {Filters: [{Pattern: '{"body": ["tea"]}'}]}}},
         Disabled: {Type: SQS, Properties: {Queue: "arn:aws:sqs:us-east-1:000000000000:none", Enabled: false}}}}
"""


def test_a_template_gives_the_mapping_the_code_and_its_environment(create, tmp_path):
    queue, path = create("Teas"), tmp_path / "template.yaml"
    path.write_text(TEMPLATE)
    (tmp_path / "src").mkdir()
    (tmp_path / "src/app.py").write_text("import os\ndef handler(*_): open('seen', 'w').write(os.environ['QUEUE'])")
    queue.send("tea", "coffee")

    assert run_until_idle(*read_template(path)) == {"completed": 1, "filtered": 1}
    assert (tmp_path / "src/seen").read_text() == queue.url
    (mapping,) = read_template(path, lambda_endpoint="http://lambda.test/")
    assert (mapping.function, mapping.timeout) == ("http://lambda.test/2015-03-31/functions/Brew/invocations", 100)
    with pytest.raises(ConfigError, match="Boil"):
        read_template(path, functions={"Boil": Handler()})
    path.write_text(TEMPLATE.replace("python3.12", "nodejs20.x"))
    with pytest.raises(ConfigError, match="--lambda-endpoint"):
        read_template(path)
