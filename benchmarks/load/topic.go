package main

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
)

// topic writes SNS's Publish, which has only the Query protocol.
type topic struct {
	wire          wire
	before, after string // the form around the body
}

// useTopic takes the place of createQueues. The caller has made the topic and its queues, so they are kept.
func (s *session) useTopic() {
	for i, address := range strings.Split(s.listeners, ",") {
		s.all = append(s.all, &queue{place: uint64(i)})
		s.all[i].setURL(address)
	}
	s.ledger.copies, s.isKeeping = uint64(len(s.all)), true
	if s.topics != "" {
		for i, arn := range strings.Split(s.topics, ",") {
			s.all[i].place, s.all[i].topic = 0, "&TopicArn="+url.QueryEscape(arn)
		}
		s.ledger.copies = 1
	}
	head := strings.Replace(s.wire.extraHead, "/sqs/", "/sns/", 1)
	s.topic = &topic{wire: wire{isQuery: true, host: s.wire.host, extraHead: head}}
	s.topic.before, s.topic.after, _ = strings.Cut("Action=Publish&Version=2010-03-31&"+s.publish, "{}")
}

func (t *topic) publish(dst []byte, q *queue, l *ledger, number uint64, now int64) []byte {
	t.wire.body = append(l.appendBody(append(t.wire.body[:0], t.before...), number, now), t.after...)
	t.wire.put(q.topic)
	return t.wire.request(dst, "Publish", nil)
}

func (t *topic) published(l *ledger, number uint64, body []byte) (int, error) {
	if !bytes.Contains(body, []byte("<MessageId>")) {
		return 0, fmt.Errorf("no MessageId in the answer: %s", body)
	}
	l.acknowledge(number)
	return 1, nil
}
