"""An archive, as an unchanged SDK meets it."""

from tests.sdk.behaviour.talk import bodies, counts, delete, receive, receive_one, send


def test_a_deleted_message_is_kept_and_a_move_task_brings_it_back(sqs, new_queue):
    kept, url = new_queue(), new_queue()
    kept_arn = sqs.get_queue_attributes(QueueUrl=kept, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    sqs.tag_queue(QueueUrl=url, Tags={"cqs:archive": kept.rpartition("/")[2]})
    send(sqs, url, "order")
    message = receive_one(sqs, url)

    for _ in range(2):
        delete(sqs, url, message)

    assert (counts(sqs, url), counts(sqs, kept)) == ((0, 0, 0), (1, 0, 0))
    assert receive_one(sqs, kept, VisibilityTimeout=0)["MessageId"] == message["MessageId"]
    assert not sqs.list_dead_letter_source_queues(QueueUrl=kept).get("queueUrls")
    sqs.start_message_move_task(SourceArn=kept_arn)
    assert bodies(receive(sqs, url, wait=20)) == ["order"]
