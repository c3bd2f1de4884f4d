service: shop
provider:
  name: aws
  runtime: python3.11
package:
  patterns: ["!**", "src/**"]
functions:
  work:
    handler: src/app.handle
    events:
      - sqs: { arn: !GetAtt Orders.Arn, batchSize: 5, functionResponseType: ReportBatchItemFailures }
      - sns: events
resources:
  Resources:
    Orders:
      Type: AWS::SQS::Queue
      Properties: { QueueName: "orders-${sls:stage}", VisibilityTimeout: 45 }
