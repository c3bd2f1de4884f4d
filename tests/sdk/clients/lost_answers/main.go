// The Go client of test_lost_answers.py, which describes its arguments and its output.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	snstypes "github.com/aws/aws-sdk-go-v2/service/sns/types"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

func main() {
	url, topic, rounds := &os.Args[1], &os.Args[2], must(strconv.Atoi(os.Args[3]))
	ctx := context.Background()
	settings := must(config.LoadDefaultConfig(ctx))
	queues, topics := sqs.NewFromConfig(settings), sns.NewFromConfig(settings)
	tea, a, b := aws.String("tea"), aws.String("a"), aws.String("b")

	handle := func() bool {
		messages := must(queues.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
			QueueUrl: url, MaxNumberOfMessages: 10, WaitTimeSeconds: 1,
			MessageSystemAttributeNames: []types.MessageSystemAttributeName{"All"}})).Messages
		for _, one := range messages {
			fmt.Printf("handled %s %s %x\n", *one.MessageId, one.Attributes["ApproximateReceiveCount"], *one.Body)
			must(queues.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: one.ReceiptHandle}))
		}
		return len(messages) > 0
	}

	for range rounds {
		fmt.Println("sent", *must(queues.SendMessage(ctx, &sqs.SendMessageInput{QueueUrl: url, MessageBody: tea})).MessageId)
		sends := []types.SendMessageBatchRequestEntry{{Id: a, MessageBody: tea}, {Id: b, MessageBody: tea}}
		for _, one := range must(queues.SendMessageBatch(ctx, &sqs.SendMessageBatchInput{
			QueueUrl: url, Entries: sends})).Successful {
			fmt.Println("sent", *one.MessageId)
		}
		fmt.Println("sent", *must(topics.Publish(ctx, &sns.PublishInput{TopicArn: topic, Message: tea})).MessageId)
		publishes := []snstypes.PublishBatchRequestEntry{{Id: a, Message: tea}, {Id: b, Message: tea}}
		for _, one := range must(topics.PublishBatch(ctx, &sns.PublishBatchInput{
			TopicArn: topic, PublishBatchRequestEntries: publishes})).Successful {
			fmt.Println("sent", *one.MessageId)
		}
		handle()
	}
	for handle() {
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
