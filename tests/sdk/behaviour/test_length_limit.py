"""A queue with `cqs:max-messages`, as an unchanged SDK meets it."""

import pytest

from tests.sdk.behaviour.talk import counts, delete, receive_one, refused, send


@pytest.mark.parametrize("is_fifo", [False, True])
def test_a_full_queue_refuses_sends_until_a_message_is_deleted(sqs, new_queue, new_fifo, is_fifo):
    url = new_fifo() if is_fifo else new_queue()
    sqs.tag_queue(QueueUrl=url, Tags={"cqs:max-messages": "3"})

    def ids(body):
        return {"MessageGroupId": body, "MessageDeduplicationId": body} if is_fifo else {}

    first = send(sqs, url, "a", **ids("a"))
    batch = sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": one, "MessageBody": one, **ids(one)} for one in "bcd"])
    assert [(one["Id"], one["Code"]) for one in batch["Failed"]] == [("d", "OverLimit")]
    message = receive_one(sqs, url)
    with refused("OverLimit", "its tag cqs:max-messages is 3", status=403):
        send(sqs, url, "d", **ids("d"))
    if is_fifo:
        assert send(sqs, url, "a", **ids("a")) == first
    delete(sqs, url, message)
    send(sqs, url, "d", **ids("d"))

    assert counts(sqs, url) == (3, 0, 0)
