// The JavaScript client of test_lost_answers.py, which describes its arguments and its output.

import { SNS } from "@aws-sdk/client-sns";
import { SQS } from "@aws-sdk/client-sqs";

const [QueueUrl, TopicArn, rounds] = process.argv.slice(2);
const sqs = new SQS();
const sns = new SNS();
const report = (...results) => results.forEach((one) => console.log("sent", one.MessageId));

async function handle() {
  const options = { MaxNumberOfMessages: 10, WaitTimeSeconds: 1, MessageSystemAttributeNames: ["All"] };
  const { Messages = [] } = await sqs.receiveMessage({ QueueUrl, ...options });
  for (const { MessageId, Attributes, Body, ReceiptHandle } of Messages) {
    console.log("handled", MessageId, Attributes.ApproximateReceiveCount, Buffer.from(Body).toString("hex"));
    await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
  }
  return Messages.length > 0;
}

const Entries = ["a", "b"].map((Id) => ({ Id, MessageBody: "tea" }));
const PublishBatchRequestEntries = ["a", "b"].map((Id) => ({ Id, Message: "tea" }));
for (let round = 0; round < Number(rounds); round++) {
  report(await sqs.sendMessage({ QueueUrl, MessageBody: "tea" }));
  report(...(await sqs.sendMessageBatch({ QueueUrl, Entries })).Successful);
  report(await sns.publish({ TopicArn, Message: "tea" }));
  report(...(await sns.publishBatch({ TopicArn, PublishBatchRequestEntries })).Successful);
  await handle();
}
while (await handle());
