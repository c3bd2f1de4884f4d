// Command driver has the parts of `python -m benchmarks.replicated` that would cost too much CPU in Python.
//
//	driver pgmq URL WARMUP DURATION       loads a PostgreSQL database that has pgmq
//	driver rabbitmq URLS WARMUP DURATION  loads RabbitMQ; each queue has its clients on one node, its leader
//	driver rabbitmq-prefetch ...          the same with a prefetch of 100 in place of one
//	driver delay FROM TO DELAY            forwards one port of 127.0.0.1 to another, and delays the answers
//
// A load prints the lines that benchmarks/load does, with only the rates in its result. Any error ends the program.
package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	queues     = 10
	clients    = 2 // senders of a queue, and as many receivers
	waitingMax = 10
)

// body is 1 KiB of JSON, which pgmq demands.
var body = []byte(`"` + strings.Repeat("x", 1022) + `"`)

// A broker's clients each have a connection. Their functions move one message, and return when that is done.
type broker interface {
	create(queue int)
	drop(queue int)
	connectSender(queue int) func()
	connectReceiver(queue int) func()
}

func main() {
	if len(os.Args) != 5 {
		check(fmt.Errorf("expected 4 arguments, got %d", len(os.Args)-1))
	}
	last := must(time.ParseDuration(os.Args[4]))
	switch os.Args[1] {
	case "pgmq":
		measure(pgmq(os.Args[2]), must(time.ParseDuration(os.Args[3])), last)
	case "rabbitmq":
		measure(rabbitmq{strings.Split(os.Args[2], ","), 1}, must(time.ParseDuration(os.Args[3])), last)
	case "rabbitmq-prefetch":
		measure(rabbitmq{strings.Split(os.Args[2], ","), 100}, must(time.ParseDuration(os.Args[3])), last)
	case "delay":
		forward("127.0.0.1:"+os.Args[2], "127.0.0.1:"+os.Args[3], last)
	default:
		check(fmt.Errorf("unknown command %q", os.Args[1]))
	}
}

// measure wastes none of the broker's time: a receiver asks only for a message that has been sent, and senders pause
// while a queue has waitingMax. At the end every message must have been received.
func measure(b broker, warmUp, duration time.Duration) {
	var sent, deleted atomic.Int64
	var isOver atomic.Bool
	var receivers sync.WaitGroup
	begin := make(chan struct{})
	for queue := range queues {
		b.create(queue)
		waiting := make(chan struct{}, waitingMax)
		var senders sync.WaitGroup
		for range clients {
			send, receive := b.connectSender(queue), b.connectReceiver(queue)
			senders.Add(1)
			receivers.Add(1)
			go func() {
				defer senders.Done()
				for <-begin; !isOver.Load(); waiting <- struct{}{} {
					send()
					sent.Add(1)
				}
			}()
			go func() {
				defer receivers.Done()
				for range waiting {
					receive()
					deleted.Add(1)
				}
			}()
		}
		go func() { senders.Wait(); close(waiting) }()
	}
	time.AfterFunc(warmUp+duration+time.Minute, func() { check(fmt.Errorf("calls still wait a minute after the end")) })
	close(begin)
	time.Sleep(warmUp)
	fmt.Println(`{"event": "window_start"}`)
	start, sentBefore, deletedBefore := time.Now(), sent.Load(), deleted.Load()
	time.Sleep(duration)
	seconds, sends, deletes := time.Since(start).Seconds(), sent.Load()-sentBefore, deleted.Load()-deletedBefore
	fmt.Println(`{"event": "window_end"}`)
	isOver.Store(true)
	receivers.Wait()
	for queue := range queues {
		b.drop(queue)
	}
	fmt.Printf(`{"event": "result", "seconds": %f, "sent": %d, "deleted": %d}`+"\n", seconds, sends, deletes)
}

func nameOf(queue int) string { return fmt.Sprintf("bench_%d_%d", os.Getpid(), queue) }

func checkBody(received []byte) {
	if !bytes.Equal(received, body) {
		check(fmt.Errorf("received %.40q, which was not sent", received))
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "driver:", err)
		os.Exit(2)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
