"""Flow control: bills stay within a partner's rate, outlast its outage, and are run again after a consumer's bug.

pip install boto3
python examples/order_pipeline.py
"""

import json
import subprocess
import sys
import time
from typing import Any

import boto3

LIMITS = {"cqs:rate": "20", "cqs:concurrency": "5", "cqs:backoff": "1s-1m", "cqs:max-messages": "30"}
CONTROLS = LIMITS | {"cqs:archive": "billing-archive"}


def bill(sqs: Any, queue: str, count: int, outage_s: float = 0) -> None:
    """Handles this many orders. The partner is down at first, and a call to it then fails."""
    began, calls = time.monotonic(), list[float]()
    while count:
        for message in sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20).get("Messages", []):
            receipt = {"QueueUrl": queue, "ReceiptHandle": message["ReceiptHandle"]}
            calls.append(time.monotonic() - began)
            if calls[-1] < outage_s:
                sqs.change_message_visibility(**receipt, VisibilityTimeout=0)
            else:
                sqs.delete_message(**receipt)
                count -= 1
    print(f"called the partner {len(calls)} times in {calls[-1]:.2f} seconds")


def main() -> None:
    sqs = boto3.client("sqs")
    sqs.create_queue(QueueName="billing-archive")
    dead = sqs.create_queue(QueueName="billing-dead")["QueueUrl"]
    dead_arn = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    policy = json.dumps({"deadLetterTargetArn": dead_arn, "maxReceiveCount": 5})
    queue = sqs.create_queue(QueueName="billing", Attributes={"RedrivePolicy": policy}, tags=CONTROLS)["QueueUrl"]

    for number in range(1, 32):
        try:
            sqs.send_message(QueueUrl=queue, MessageBody=f"order {number}, {'tea' if number % 10 else 'cake'}")
        except sqs.exceptions.OverLimit:
            print(f"order {number} was refused: the queue is full")
    bill(sqs, queue, 30, outage_s=2)

    print("the cakes were billed wrongly, so they return from the archive", flush=True)
    redrive = "redrive billing-archive --since 10m --contains cake --wait"
    subprocess.run([sys.executable, "-m", "cqs", *redrive.split()], check=True, capture_output=True)
    bill(sqs, queue, 3)


if __name__ == "__main__":
    main()
