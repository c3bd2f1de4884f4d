// Writes cdk.out/Shop.template.json, as `cdk synth` does. It looks nothing up.
const cdk = require("aws-cdk-lib");
const { aws_sqs: sqs, aws_sns: sns, aws_lambda: lambda } = cdk;

const app = new cdk.App({ outdir: "cdk.out", context: { "aws:cdk:enable-asset-metadata": true } });
const stack = new cdk.Stack(app, "Shop");
const stage = new cdk.CfnParameter(stack, "Stage", { default: "dev" }).valueAsString;
const dead = new sqs.Queue(stack, "Dead", { encryptionMasterKey: new cdk.aws_kms.Key(stack, "Key") });
const orders = new sqs.Queue(stack, "Orders", {
  queueName: `orders-${stage}`,
  visibilityTimeout: cdk.Duration.seconds(45),
  deadLetterQueue: { queue: dead, maxReceiveCount: 4 },
  enforceSSL: true,
});
cdk.Tags.of(orders).add("team", "shop");
new sns.Topic(stack, "Events", { topicName: "events" }).addSubscription(
  new cdk.aws_sns_subscriptions.SqsSubscription(orders, {
    rawMessageDelivery: true,
    deadLetterQueue: new sqs.Queue(stack, "Undelivered"),
    filterPolicy: { total: sns.SubscriptionFilter.numericFilter({ greaterThan: 99.5 }) },
  }),
);
new sns.Topic(stack, "Payments", { fifo: true, contentBasedDeduplication: true }).addSubscription(
  new cdk.aws_sns_subscriptions.SqsSubscription(new sqs.Queue(stack, "Paid", { fifo: true })),
);
new cdk.aws_events.Rule(stack, "Nightly", {
  schedule: cdk.aws_events.Schedule.rate(cdk.Duration.days(1)),
  targets: [new cdk.aws_events_targets.SqsQueue(orders)],
});
const work = new lambda.Function(stack, "Work", {
  runtime: lambda.Runtime.PYTHON_3_12,
  handler: "app.handle",
  code: lambda.Code.fromAsset("src"),
  environment: { QUEUE: orders.queueName },
});
work.addAlias("live").addEventSource(
  new cdk.aws_lambda_event_sources.SqsEventSource(orders, { batchSize: 5, reportBatchItemFailures: true }),
);
app.synth();
