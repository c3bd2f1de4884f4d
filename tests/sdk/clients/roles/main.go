// The Go client of test_roles.py, which describes its input and its output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
)

func main() {
	url, ctx := &os.Args[1], context.Background()
	queues := sqs.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		must(queues.SendMessage(ctx, &sqs.SendMessageInput{QueueUrl: url, MessageBody: aws.String(lines.Text())}))
		one := must(queues.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{QueueUrl: url, WaitTimeSeconds: 10})).Messages[0]
		must(queues.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: one.ReceiptHandle}))
		fmt.Println(*one.Body)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
