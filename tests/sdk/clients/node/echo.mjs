// The JavaScript client of test_roles.py, which describes its input and its output.

import { createInterface } from "node:readline";
import { SQS } from "@aws-sdk/client-sqs";

const QueueUrl = process.argv[2];
const sqs = new SQS();
for await (const MessageBody of createInterface({ input: process.stdin })) {
  await sqs.sendMessage({ QueueUrl, MessageBody });
  const [{ Body, ReceiptHandle }] = (await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 10 })).Messages;
  await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
  console.log(Body);
}
