"""An archive, as an unchanged SDK meets it."""

import pytest

from cqs.client import Client
from tests.sdk.behaviour.talk import arn, bodies, counts, delete, receive, receive_one, send


def test_a_deleted_message_is_kept_and_a_move_task_brings_it_back(sqs, new_queue):
    kept, url = new_queue(), new_queue()
    sqs.tag_queue(QueueUrl=url, Tags={"cqs:archive": kept.rpartition("/")[2]})
    send(sqs, url, "order")
    message = receive_one(sqs, url)

    for _ in range(2):
        delete(sqs, url, message)

    assert (counts(sqs, url), counts(sqs, kept)) == ((0, 0, 0), (1, 0, 0))
    assert receive_one(sqs, kept, VisibilityTimeout=0)["MessageId"] == message["MessageId"]
    assert not sqs.list_dead_letter_source_queues(QueueUrl=kept).get("queueUrls")
    sqs.start_message_move_task(SourceArn=arn(sqs, kept))
    assert bodies(receive(sqs, url, wait=20)) == ["order"]


@pytest.mark.parametrize("is_fifo", [False, True])
def test_a_selection_goes_back_to_its_queue_with_its_groups(sqs, server, new_queue, new_fifo, is_fifo):
    kept, billing, other = ((new_fifo if is_fifo else new_queue)() for _ in range(3))
    for url in (billing, other):
        sqs.tag_queue(QueueUrl=url, Tags={"cqs:archive": kept.rpartition("/")[2]})
    wanted = ["a red 1", "b red".ljust(1 << 20), "a red 2", "a red 3"]
    for url, body in [(billing, "a blue"), (other, "a red elsewhere"), *((billing, one) for one in wanted)]:
        dedup = {"MessageDeduplicationId": body[:7].replace(" ", "-")} if is_fifo else {}
        send(sqs, url, body, MessageGroupId=body[0], **dedup)
        delete(sqs, url, receive_one(sqs, url))

    with Client(server.url) as client:
        selection = {"ContainsText": "RED", "SourceQueueName": billing.rpartition("/")[2], "Since": 1}
        started = client.call("RedriveMessages", SourceArn=arn(sqs, kept), **selection)

    back = []
    for _ in wanted:
        back.append(receive_one(sqs, billing))
        delete(sqs, billing, back[-1])

    assert started["ApproximateNumberOfMessagesToMove"] == len(wanted)
    assert sorted((one["Attributes"]["MessageGroupId"], one["Body"]) for one in back) == sorted(
        (body[0], body) for body in wanted
    )
    assert not is_fifo or [body for body in bodies(back) if body[0] == "a"] == ["a red 1", "a red 2", "a red 3"]
    assert [counts(sqs, url) for url in (billing, other, kept)] == [(0, 0, 0), (0, 0, 0), (6, 0, 0)]


def test_an_archive_in_use_is_not_deleted(sqs, new_queue):
    kept, url = new_queue(), new_queue()
    sqs.tag_queue(QueueUrl=url, Tags={"cqs:archive": kept.rpartition("/")[2]})

    with pytest.raises(sqs.exceptions.UnsupportedOperation, match=f"archive of {url.rpartition('/')[2]}"):
        sqs.delete_queue(QueueUrl=kept)
    sqs.delete_queue(QueueUrl=url)
    sqs.delete_queue(QueueUrl=kept)
