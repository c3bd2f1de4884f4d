AWSTemplateFormatVersion: 2010-09-09
Transform: AWS::Serverless-2016-10-31
Parameters:
  Stage: { Type: String, Default: dev, AllowedValues: [dev, prod] }
  Secret: { Type: String }
Mappings:
  Stages:
    dev: { Timeout: 45 }
    prod: { Timeout: 300 }
Conditions:
  IsProd: !Equals [!Ref Stage, prod]
Globals:
  Function:
    Runtime: python3.12
    Timeout: 20
    Environment:
      Variables: { STAGE: !Ref Stage }
Resources:
  Orders:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub orders-${Stage}
      VisibilityTimeout: !FindInMap [Stages, !Ref Stage, Timeout]
      DelaySeconds: !If [IsProd, 5, !Ref AWS::NoValue]
      RedrivePolicy: { deadLetterTargetArn: !GetAtt Dead.Arn, maxReceiveCount: 4 }
      Tags: [{ Key: version, Value: "1.10" }]
  Dead:
    Type: AWS::SQS::Queue
  Audit:
    Type: AWS::SQS::Queue
    Condition: IsProd
  Events:
    Type: AWS::SNS::Topic
    Properties:
      TopicName: !Join ["-", [events, !Ref Stage]]
  Payments:
    Type: AWS::SNS::Topic
    Properties: { FifoTopic: true, ContentBasedDeduplication: true }
  Link:
    Type: AWS::Serverless::Connector
    Properties: { Source: { Id: Events }, Destination: { Id: Dead }, Permissions: [Write] }
  Table:
    Type: AWS::Serverless::SimpleTable
  Work:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: src/
      Handler: app.handle
      AutoPublishAlias: live
      Environment:
        Variables: { QUEUE: !Ref Orders, TABLE: !Ref Table, SECRET: !Ref Secret }
      EventInvokeConfig:
        DestinationConfig:
          OnFailure: { Type: SQS }
          OnSuccess: { Type: SNS }
      Events:
        Order:
          Type: SQS
          Properties:
            Queue: !GetAtt Orders.Arn
            BatchSize: 25
            MaximumBatchingWindowInSeconds: 2
            ScalingConfig: { MaximumConcurrency: 3 }
            FunctionResponseTypes: [ReportBatchItemFailures]
            FilterCriteria:
              Filters: [{ Pattern: '{"body": {"kind": ["tea"]}}' }]
        Large:
          Type: SNS
          Properties:
            Topic: !Ref Events
            SqsSubscription: true
            FilterPolicy: { total: [{ numeric: [">=", 99.50] }] }
        Paid:
          Type: SNS
          Properties: { Topic: !Ref Payments, SqsSubscription: true }
        All:
          Type: SNS
          Properties:
            Topic: !Ref Events
            SqsSubscription: { QueueArn: !GetAtt Orders.Arn, QueueUrl: !Ref Orders, BatchSize: 5, Enabled: false }
        Direct:
          Type: SNS
          Properties: { Topic: !Ref Events }
        Nightly:
          Type: Schedule
          Properties: { Schedule: rate(1 day), DeadLetterConfig: { Type: SQS } }
        Changes:
          Type: DynamoDB
          Properties: { Stream: !ImportValue stream, StartingPosition: LATEST }
