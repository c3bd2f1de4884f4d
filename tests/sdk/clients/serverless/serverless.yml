service: shop
provider: { name: aws, runtime: nodejs20.x, timeout: 60 }
plugins: [serverless-offline]
package: { excludeDevDependencies: false, patterns: ["!node_modules", "!node_modules/**"] }
functions:
  work:
    handler: handler.work
    events:
      - sqs: { arn: !GetAtt Teas.Arn, batchSize: 1, functionResponseType: ReportBatchItemFailures }
resources:
  Resources:
    Teas:
      Type: AWS::SQS::Queue
      Properties: { QueueName: teas }
