"""The boto3 client of test_roles.py, which describes its input and its output."""

import sys

import boto3

url, sqs = sys.argv[1], boto3.client("sqs")
for line in sys.stdin:
    sqs.send_message(QueueUrl=url, MessageBody=line.strip())
    (one,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=10)["Messages"]
    sqs.delete_message(QueueUrl=url, ReceiptHandle=one["ReceiptHandle"])
    print(one["Body"], flush=True)
