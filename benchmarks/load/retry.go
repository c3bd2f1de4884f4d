package main

import (
	"bytes"
	"container/heap"
	"math/rand"
	"time"
)

// The standard retry mode of the AWS SDKs: three attempts, with a random pause whose limit doubles.
const (
	sdkAttempts = 3
	sdkBackoff  = time.Second
)

const attemptHeader = "\r\nAmz-Sdk-Request: attempt="

// appendInvocation writes the headers with which an SDK names a call and numbers its attempts. They are not signed.
func appendInvocation(dst []byte) []byte {
	dst = appendHex(append(dst, "Amz-Sdk-Invocation-Id: "...), rand.Uint64(), 8)
	for _, digits := range [...]int{4, 4, 4, 12} {
		dst = appendHex(append(dst, '-'), rand.Uint64(), digits)
	}
	return append(dst, attemptHeader+"1; max=3\r\n"...)
}

// countAttempt turns the request into the next attempt of its call.
func (c *client) countAttempt() {
	c.retries++
	c.out[bytes.Index(c.out, []byte(attemptHeader))+len(attemptHeader)]++
}

// retry repeats a failed call through the next node after a pause, or gives it up.
func (r *reactor) retry(c *client, why string) {
	if !r.isRetrying || c.retries+1 == sdkAttempts {
		r.faulty(c, why)
		return
	}
	r.tally.retries++
	r.moveTo(c, c.hops+1)
	c.isBackingOff, c.wakeAt = true, clock()+rand.Int63n(int64(sdkBackoff)<<c.retries)
	c.countAttempt()
	heap.Push(&r.sleepers, c)
}

// skipNode passes a refused attempt to the next node, as a balancer does, and reports whether there was one.
func (r *reactor) skipNode(c *client) bool {
	if c.refusals++; !r.isRetrying || c.refusals >= r.nodes {
		return false
	}
	r.moveTo(c, c.hops+1)
	r.flush(c)
	return true
}

// moveTo makes the client use the node that is this many places after its own.
func (r *reactor) moveTo(c *client, hops int) {
	if c.hops != hops {
		c.hops = hops
		r.disconnect(c)
	}
}
