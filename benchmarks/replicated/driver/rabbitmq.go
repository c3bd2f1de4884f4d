package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A sender waits for each confirm. With a prefetch of one, a receiver's next message comes when its ack has been
// committed.
type rabbitmq struct {
	urls     []string
	prefetch int
}

func (r rabbitmq) connect(queue int) *amqp.Channel {
	return must(must(amqp.Dial(r.urls[queue%len(r.urls)])).Channel())
}

func (r rabbitmq) create(queue int) {
	arguments := amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": len(r.urls)}
	must(r.connect(queue).QueueDeclare(nameOf(queue), true, false, false, false, arguments))
}

func (r rabbitmq) drop(queue int) {
	must(r.connect(queue).QueueDelete(nameOf(queue), false, false, false))
}

func (r rabbitmq) connectSender(queue int) func() {
	channel, name := r.connect(queue), nameOf(queue)
	check(channel.Confirm(false))
	return func() {
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
		if !must(channel.PublishWithDeferredConfirm("", name, false, false, message)).Wait() {
			check(fmt.Errorf("%s refused a message", name))
		}
	}
}

// RabbitMQ chooses who gets a message, so the returned function waits for an ack by any receiver of the queue.
func (r rabbitmq) connectReceiver(queue int) func() {
	channel := r.connect(queue)
	check(channel.Qos(r.prefetch, 0, false))
	deliveries := must(channel.Consume(nameOf(queue), "", false, false, false, false, nil))
	go func() {
		for delivery := range deliveries {
			checkBody(delivery.Body)
			check(delivery.Ack(false))
			acknowledged[queue] <- struct{}{}
		}
	}()
	return func() { <-acknowledged[queue] }
}

var acknowledged [queues]chan struct{}

func init() {
	for queue := range acknowledged {
		acknowledged[queue] = make(chan struct{}, waitingMax)
	}
}
