"""A client for tests that put messages into a journal."""

from spark_jobs.replay.bodies import build_attributes
from spark_jobs.replay.client import Client
from spark_jobs.replay.protocol import Access


class Sqs(Client):
    def __init__(self, endpoint):
        super().__init__([endpoint], Access())

    def send(self, url, body, content):
        named = {name: {"DataType": "String", "StringValue": text} for name, text in build_attributes(content).items()}
        return self.call("SendMessage", {"QueueUrl": url, "MessageBody": body, "MessageAttributes": named})["MessageId"]

    def receive(self, url, count_max, wait_s):
        request = {"QueueUrl": url, "MaxNumberOfMessages": count_max, "WaitTimeSeconds": wait_s}
        return self.call("ReceiveMessage", request).get("Messages", [])

    def delete(self, url, receipt):
        self.call("DeleteMessage", {"QueueUrl": url, "ReceiptHandle": receipt})
