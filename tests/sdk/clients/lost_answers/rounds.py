"""The Python client of test_lost_answers.py, which describes its arguments and its output."""

import sys

import boto3

url, topic, rounds = sys.argv[1:]
sqs, sns = boto3.client("sqs"), boto3.client("sns")


def report(*results):
    for one in results:
        print("sent", one["MessageId"])


def handle():
    options = {"MaxNumberOfMessages": 10, "WaitTimeSeconds": 1, "AttributeNames": ["All"]}
    messages = sqs.receive_message(QueueUrl=url, **options).get("Messages", [])
    for one in messages:
        print("handled", one["MessageId"], one["Attributes"]["ApproximateReceiveCount"], one["Body"].encode().hex())
        sqs.delete_message(QueueUrl=url, ReceiptHandle=one["ReceiptHandle"])
    return bool(messages)


sends, publishes = ([{"Id": name, member: "tea"} for name in "ab"] for member in ("MessageBody", "Message"))
for _ in range(int(rounds)):
    report(sqs.send_message(QueueUrl=url, MessageBody="tea"))
    report(*sqs.send_message_batch(QueueUrl=url, Entries=sends)["Successful"])
    report(sns.publish(TopicArn=topic, Message="tea"))
    report(*sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=publishes)["Successful"])
    handle()
while handle():
    pass
