package main

import (
	"bytes"
	"io"
	"net"
	"syscall"
	"time"
)

type chunk struct {
	data []byte
	due  time.Time
}

// forward adds at least the delay to each round trip, like a longer wire: chunks do not wait for each other's delay.
func forward(from, to string, delay time.Duration) {
	listener := must(net.Listen("tcp", from))
	for {
		client := must(listener.Accept())
		server, err := net.Dial("tcp", to)
		if err != nil {
			client.Close()
			continue
		}
		chunks := make(chan chunk, 1024)
		go func() {
			io.Copy(server, client)
			server.Close()
		}()
		go func() {
			defer close(chunks)
			buffer := make([]byte, 1<<16)
			for size, err := server.Read(buffer); err == nil; size, err = server.Read(buffer) {
				chunks <- chunk{bytes.Clone(buffer[:size]), time.Now().Add(delay)}
			}
		}()
		go func() {
			defer client.Close()
			for one := range chunks {
				sleepUntil(one.due)
				client.Write(one.data)
			}
		}()
	}
}

// sleepUntil asks the kernel, since Go's timers round up to whole milliseconds.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		span := syscall.NsecToTimespec(int64(left))
		syscall.Nanosleep(&span, nil)
	}
}
