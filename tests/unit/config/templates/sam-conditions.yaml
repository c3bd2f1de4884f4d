Transform: AWS::Serverless-2016-10-31
Parameters:
  A: { Type: String, Default: "off" }
  B: { Type: String, Default: "off" }
Conditions:
  IsA: !Equals [!Ref A, "on"]
  IsB: !Equals [!Ref B, "on"]
Globals:
  Function:
    Runtime: python3.12
    Handler: app.handle
    Timeout: !If [IsA, 10, 20]
    EventInvokeConfig:
      DestinationConfig:
        OnFailure: { Type: SQS, Destination: !If [IsB, !GetAtt Parcels.Arn, !Ref AWS::NoValue] }
Resources:
  Parcels: { Type: AWS::SQS::Queue }
  Letters: { Type: AWS::SQS::Queue }
  Returns: { Type: AWS::SQS::Queue }
  Spare: { Type: AWS::SQS::Queue, Condition: IsB }
  Scans:
    Type: AWS::SNS::Topic
    Connectors:
      ToSpare:
        Condition: IsB
        Properties: { Destination: { Id: Spare }, Permissions: [Write] }
  Routes:
    Type: AWS::SNS::Topic
    Properties: { FifoTopic: true }
  Shifts:
    Type: AWS::SNS::Topic
    Properties: { FifoTopic: !If [IsA, true, false] }
  ByArn:
    Type: AWS::Serverless::Connector
    Condition: IsA
    Properties:
      Source: { Type: AWS::SNS::Topic, Arn: !Ref Scans }
      Destination:
        - { Type: AWS::SQS::Queue, Arn: !GetAtt Letters.Arn, QueueUrl: !Ref Letters }
        - { Id: Returns }
      Permissions: [Write]
  ToImplied:
    Type: AWS::Serverless::Connector
    Properties: { Source: { Id: Scans }, Destination: { Id: Missed }, Permissions: [Write] }
  Sort:
    Type: AWS::Serverless::Function
    Condition: IsA
    Properties:
      EventInvokeConfig:
        DestinationConfig:
          OnSuccess: { Type: SNS, Destination: !If [IsB, !Ref AWS::NoValue, !Ref Scans] }
      Events:
        Parcel:
          Type: SQS
          Properties:
            Queue: !If [IsB, !GetAtt Spare.Arn, !GetAtt Parcels.Arn]
            BatchSize: !If [IsB, 5, !Ref AWS::NoValue]
            Enabled: !If [IsB, true, false]
        Scan:
          Type: SNS
          Properties:
            Topic: !Ref Scans
            SqsSubscription: true
            FilterPolicyScope: MessageBody
            FilterPolicy: !If [IsB, { kind: [box] }, !Ref AWS::NoValue]
            RedrivePolicy: { deadLetterTargetArn: !GetAtt Returns.Arn }
        Hourly:
          Type: ScheduleV2
          Properties: { ScheduleExpression: rate(1 hour), DeadLetterConfig: { Type: SQS } }
  Load:
    Type: AWS::Serverless::Function
    Properties:
      EventInvokeConfig:
        DestinationConfig:
          OnSuccess: { Type: SNS, Destination: !Ref AWS::NoValue }
          # Not inherited: the translator writes the first function's queue into the Globals, for all the others.
          OnFailure: { Type: SQS, Destination: !GetAtt Returns.Arn }
      Events:
        Route:
          Type: SNS
          Properties: { Topic: !GetAtt Routes.TopicArn, SqsSubscription: true }
        Shift:
          Type: SNS
          Properties: { Topic: !Ref Shifts, SqsSubscription: true }
        Scan:
          Type: SNS
          Properties:
            Topic: !Ref Scans
            SqsSubscription: { QueueArn: !GetAtt Parcels.Arn, QueueUrl: !Ref Parcels, QueuePolicyLogicalId: Access }
        Morning:
          Type: Schedule
          Properties: { Schedule: rate(1 day), DeadLetterConfig: { Type: SQS, QueueLogicalId: Missed } }
        Evening:
          Type: EventBridgeRule
          Properties: { Pattern: { source: [depot] }, DeadLetterConfig: { Type: SQS, QueueLogicalId: Missed } }
  Deliver:
    Type: AWS::Serverless::StateMachine
    Condition: IsB
    Properties:
      Definition: { StartAt: Done, States: { Done: { Type: Succeed } } }
      Role: arn:aws:iam::000000000000:role/deliver
      Events:
        Daily:
          Type: Schedule
          Properties: { Schedule: rate(1 day), DeadLetterConfig: { Type: SQS } }
