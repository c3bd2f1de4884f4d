"""Queue attributes on the wire, in and out."""

import json
import re

import pytest

from cqs.api.attributes import NAMES, expand_names, needs_counts, parse_changes, read, sort_for_checking
from cqs.cache.interface import Counts
from cqs.errors import InvalidAttributeName, InvalidAttributeValue, InvalidParameterValue
from cqs.model.options.table import ATTRIBUTES
from cqs.model.queue import DedupScope, Queue, Redrive, RedriveAllow, RedrivePermission, Settings, ThroughputLimit

TARGET = "arn:aws:sqs:us-east-1:000000000000:dead"
POLICY = '{"Statement":{"Effect":"Allow","Principal":"*","Action":"sqs:*","Resource":"*"}}'
SETTINGS_EXAMPLES: dict[str, tuple[str, object]] = {
    "VisibilityTimeout": ("43200", 43_200_000),
    "MaximumMessageSize": ("1024", 1_024),
    "MessageRetentionPeriod": ("60", 60_000),
    "DelaySeconds": ("900", 900_000),
    "ReceiveMessageWaitTimeSeconds": ("20", 20_000),
    "Policy": (POLICY, POLICY),
    "RedrivePolicy": (json.dumps({"deadLetterTargetArn": TARGET, "maxReceiveCount": "5"}), Redrive(TARGET, 5)),
    "RedriveAllowPolicy": ('{"redrivePermission":"denyAll"}', RedriveAllow(RedrivePermission.DENY_ALL)),
    "KmsMasterKeyId": ("alias/mine", "alias/mine"),
    "KmsDataKeyReusePeriodSeconds": ("86400", 86_400),
    "SqsManagedSseEnabled": ("false", False),
    "FifoQueue": ("true", True),
    "ContentBasedDeduplication": ("true", True),
    "DeduplicationScope": ("messageGroup", DedupScope.GROUP),
    "FifoThroughputLimit": ("perMessageGroupId", ThroughputLimit.GROUP),
}


def queue_with(**settings: object) -> Queue:
    return Queue(
        account="000000000000",
        name="q",
        region="us-east-1",
        uid=1,
        created_ms=1_790_000_000_999,
        modified_ms=1_790_000_001_000,
        settings=Settings(**settings),  # type: ignore[arg-type]
    )


@pytest.mark.parametrize("name", SETTINGS_EXAMPLES)
def test_setting_is_parsed_into_its_field(name: str) -> None:
    text, value = SETTINGS_EXAMPLES[name]

    assert parse_changes({name: text}) == {ATTRIBUTES[name].field: value}


@pytest.mark.parametrize(
    ("name", "low", "high"),
    [
        ("VisibilityTimeout", 0, 43_200),
        ("MaximumMessageSize", 1_024, 1_048_576),
        ("MessageRetentionPeriod", 60, 1_209_600),
        ("DelaySeconds", 0, 900),
        ("ReceiveMessageWaitTimeSeconds", 0, 20),
        ("KmsDataKeyReusePeriodSeconds", 60, 86_400),
    ],
)
def test_number_is_taken_within_its_range_only(name: str, low: int, high: int) -> None:
    for text in (str(low), str(high)):
        parse_changes({name: text})
    told = f"Invalid value for the parameter {name}. Reason: Must be between {low} and {high}."
    for text in (str(low - 1), str(high + 1), "", " 5", "5 ", "+5", "1e1", "5.0", "\u0665", "0x5", "9" * 5_000, "-0"):
        with pytest.raises(InvalidAttributeValue, match=f"^{re.escape(told)}$"):
            parse_changes({name: text})


@pytest.mark.parametrize("name", ["Nope", "visibilitytimeout", "QueueArn", "ApproximateNumberOfMessages", "All", ""])
def test_unknown_and_read_only_names_are_refused(name: str) -> None:
    with pytest.raises(InvalidAttributeName, match=f"Unknown Attribute {name}\\."):
        parse_changes({name: "1"})


@pytest.mark.parametrize("name", ["FifoQueue", "ContentBasedDeduplication", "SqsManagedSseEnabled"])
@pytest.mark.parametrize("text", ["", "yes", "1", " true"])
def test_boolean_is_true_or_false(name: str, text: str) -> None:
    with pytest.raises(InvalidAttributeValue, match="Must be true or false"):
        parse_changes({name: text})


@pytest.mark.parametrize(
    ("name", "choices"),
    [("DeduplicationScope", "queue or messageGroup"), ("FifoThroughputLimit", "perQueue or perMessageGroupId")],
)
def test_choice_is_one_of_the_choices(name: str, choices: str) -> None:
    with pytest.raises(InvalidAttributeValue, match=f"Must be {choices}"):
        parse_changes({name: "perqueue"})


@pytest.mark.parametrize("text", ["{", "[]", "1", "[" * 8_000])
def test_policy_is_a_json_object(text: str) -> None:
    with pytest.raises(InvalidAttributeValue):
        parse_changes({"Policy": text})


@pytest.mark.parametrize("name", ["Policy", "RedrivePolicy", "RedriveAllowPolicy", "KmsMasterKeyId"])
def test_empty_text_removes(name: str) -> None:
    (value,) = parse_changes({name: ""}).values()

    assert not value


def redrive_policy(**members: object) -> str:
    return json.dumps({"deadLetterTargetArn": TARGET, "maxReceiveCount": 3} | members)


def test_receive_count_of_redrive_policy_is_ten_when_left_out() -> None:
    changes = parse_changes({"RedrivePolicy": json.dumps({"deadLetterTargetArn": TARGET})})

    assert changes == {"redrive": Redrive(TARGET, 10)}


@pytest.mark.parametrize("count", [0, 1_001, -1, "x", "", 1.5, True, None, [], "9" * 20, "\u0665", 10**30])
def test_receive_count_of_redrive_policy_is_1_to_1000(count: object) -> None:
    with pytest.raises(InvalidParameterValue, match="valid values are from 1 to 1000 both inclusive"):
        parse_changes({"RedrivePolicy": redrive_policy(maxReceiveCount=count)})


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[" * 8_193, "at most 8192 characters"),
        ('{"maxReceiveCount":1}', "does not contain mandatory attribute: deadLetterTargetArn"),
        (redrive_policy(deadLetterTargetArn=5), "Invalid value for deadLetterTargetArn"),
        (redrive_policy(deadLetterTargetArn="dead"), redrive_policy(deadLetterTargetArn="dead") + " for parameter"),
        (redrive_policy(extra=1), "Only following attributes are supported"),
    ],
)
def test_redrive_policy_is_checked_for_its_form(text: str, reason: str) -> None:
    with pytest.raises(InvalidParameterValue, match=reason):
        parse_changes({"RedrivePolicy": text})


@pytest.mark.parametrize(
    "policy",
    [
        '{"redrivePermission":"byQueue"}',
        '{"redrivePermission":"allowAll","sourceQueueArns":["a"]}',
        json.dumps({"redrivePermission": "byQueue", "sourceQueueArns": [TARGET] * 11}),
        json.dumps({"redrivePermission": "byQueue", "sourceQueueArns": [TARGET, "a"]}),
        json.dumps({"redrivePermission": "byQueue", "sourceQueueArns": [TARGET + "!"]}),
        json.dumps({"redrivePermission": "byQueue", "sourceQueueArns": [TARGET.replace("us-east-1", "r" * 300)]}),
    ],
)
def test_redrive_allow_policy_is_checked(policy: str) -> None:
    with pytest.raises(InvalidParameterValue):
        parse_changes({"RedriveAllowPolicy": policy})


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(("RedrivePolicy", text) for text in ("nope", "[]", "[" * 8_192)),
        *(("RedriveAllowPolicy", text) for text in ("x", "[]", "{}", '{"redrivePermission":1}')),
        ("RedriveAllowPolicy", '{"redrivePermission":"some"}'),
        ("RedriveAllowPolicy", '{"redrivePermission":"byQueue","sourceQueueArns":"a"}'),
        ("RedriveAllowPolicy", '{"redrivePermission":"byQueue","sourceQueueArns":[1]}'),
        ("RedriveAllowPolicy", '{"redrivePermission":"allowAll","extra":1}'),
    ],
)
def test_unreadable_redrive_document_is_an_invalid_attribute(name: str, text: str) -> None:
    with pytest.raises(InvalidAttributeValue, match=r"not a valid JSON map|in an unsupported format"):
        parse_changes({name: text})


@pytest.mark.parametrize(
    ("names", "is_fifo", "is_new", "first"),
    [
        ("VisibilityTimeout DelaySeconds", False, False, "DelaySeconds"),
        ("Policy DelaySeconds", False, False, "Policy"),
        ("DelaySeconds Policy", False, False, "DelaySeconds"),
        ("Policy DelaySeconds", False, True, "DelaySeconds"),
        ("MessageRetentionPeriod DelaySeconds SqsManagedSseEnabled", False, False, "DelaySeconds"),
        ("MessageRetentionPeriod DelaySeconds SqsManagedSseEnabled", True, False, "SqsManagedSseEnabled"),
        ("Policy FifoThroughputLimit DeduplicationScope", True, False, "DeduplicationScope"),
        ("ContentBasedDeduplication SqsManagedSseEnabled", True, False, "SqsManagedSseEnabled"),
    ],
)
def test_attributes_are_checked_in_the_order_of_sqs(names: str, is_fifo: bool, is_new: bool, first: str) -> None:
    ordered = sort_for_checking(names.split(), is_fifo=is_fifo, is_new=is_new)

    assert (ordered[0], sorted(ordered)) == (first, sorted(names.split()))


def test_all_on_a_standard_queue_is_the_unconditional_set() -> None:
    texts = read(queue_with(), expand_names(["All"]), Counts(ready=1, in_flight=2, delayed=3))

    assert texts == {
        "ApproximateNumberOfMessages": "1",
        "ApproximateNumberOfMessagesDelayed": "3",
        "ApproximateNumberOfMessagesNotVisible": "2",
        "CreatedTimestamp": "1790000000",
        "DelaySeconds": "0",
        "LastModifiedTimestamp": "1790000001",
        "MaximumMessageSize": "1048576",
        "MessageRetentionPeriod": "345600",
        "QueueArn": "arn:aws:sqs:us-east-1:000000000000:q",
        "ReceiveMessageWaitTimeSeconds": "0",
        "SqsManagedSseEnabled": "true",
        "VisibilityTimeout": "30",
    }


def test_fifo_queue_adds_its_four() -> None:
    standard = read(queue_with(), expand_names(["All"]), Counts())
    fifo = read(queue_with(is_fifo=True), expand_names(["All"]), Counts())

    assert {name: fifo[name] for name in fifo.keys() - standard.keys()} == {
        "FifoQueue": "true",
        "ContentBasedDeduplication": "false",
        "DeduplicationScope": "queue",
        "FifoThroughputLimit": "perQueue",
    }


def test_what_was_set_is_read_back_the_same() -> None:
    given = {name: text for name, (text, _) in SETTINGS_EXAMPLES.items()}
    given["RedrivePolicy"] = f'{{"deadLetterTargetArn":"{TARGET}","maxReceiveCount":5}}'

    assert read(queue_with(**parse_changes(given)), frozenset(given), Counts()) == given


def test_redrive_allow_policy_by_queue_is_read_back_the_same() -> None:
    text = f'{{"redrivePermission":"byQueue","sourceQueueArns":["{TARGET}"]}}'

    changes = parse_changes({"RedriveAllowPolicy": text})

    assert read(queue_with(**changes), frozenset({"RedriveAllowPolicy"}), Counts()) == {"RedriveAllowPolicy": text}


def test_nothing_asked_gives_nothing() -> None:
    assert read(queue_with(), expand_names([]), Counts()) == {}


def test_unknown_name_asked_for_is_refused() -> None:
    with pytest.raises(InvalidAttributeName, match="Unknown Attribute Nope\\."):
        expand_names(["All", "Nope"])


def test_counts_are_wanted_only_when_asked_for() -> None:
    assert needs_counts(NAMES)
    assert needs_counts(expand_names(["ApproximateNumberOfMessagesDelayed"]))
    assert not needs_counts(expand_names(["QueueArn", "VisibilityTimeout"]))
