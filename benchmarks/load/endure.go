package main

import "time"

// endurance is what the clients of the mode endure share.
type endurance struct {
	*session
	activeAt   int64 // when a message was last acknowledged or received
	isOver     bool  // all clients leave together: the load must not go on with a few after a stall
	percent    uint64
	deliveries deliveries
}

type progressEvent struct {
	Event   string `json:"event"`
	Percent uint64 `json:"percent"`
}

const endurerPause = int64(100 * time.Millisecond)

// endurer sends while fewer than -backlog messages wait, and otherwise receives and deletes. It outlasts calls whose
// attempts have all failed, and leaves when no client has sent or received a message for -drain.
type endurer struct {
	*endurance
	targets, sources ring
	out              batchOut
	hand             hand
	numbers          []uint64 // of the messages in the hand
	pausedUntil      int64
}

func (e *endurer) next(c *client, now int64) verdict {
	acked := e.ledger.ackedCount
	switch {
	case len(e.hand.handles) > 0:
		e.hand.askToDelete(&e.load, c)
	case e.isOver || now-e.activeAt > int64(e.drain):
		e.isOver = true
		return leave
	case now < e.pausedUntil:
		c.wakeAt = e.pausedUntil
		return nap
	case acked < e.messages && acked < e.ledger.receivedCount+e.backlog:
		e.out.ask(&e.load, c, e.targets.next(), e.load.batch, now)
	default:
		e.hand.askForMore(&e.load, c, e.sources.next(), e.load.batch)
	}
	return ask
}

func (e *endurer) answered(c *client, body []byte, now int64) (count int, err error) {
	switch c.kind {
	case deleting:
		if count, err = e.hand.deleted(&e.load, body); err == nil {
			e.deliveries.settle(e.numbers, deleted)
		}
		return count, err
	case sending:
		count, err = e.out.answered(&e.load, body)
		e.reportProgress()
	default:
		if count, err = e.hand.received(&e.load, body, now); err == nil {
			e.recordDeliveries(body)
		}
	}
	if count > 0 {
		e.activeAt = now
	} else {
		e.pausedUntil = now + endurerPause
	}
	return count, err
}

// recordDeliveries takes a response that the hand has checked.
func (e *endurer) recordDeliveries(body []byte) {
	e.numbers = e.numbers[:0]
	var ids [10][]byte
	found := ids[:0]
	for f := e.wire.fields(body); f.next(); {
		switch string(f.key) {
		case "Body":
			number, _ := parseNumber(f.value)
			e.numbers = append(e.numbers, number)
		case "MessageId":
			found = append(found, f.value)
		}
	}
	for i, number := range e.numbers {
		e.deliveries.record(number, ids[i])
	}
}

func (e *endurer) failed(c *client) {
	if c.kind == deleting {
		e.deliveries.settle(e.numbers, abandoned)
	}
	e.hand.drop()
	e.pausedUntil = clock() + endurerPause
}

func (e *endurance) reportProgress() {
	for e.percent < min(100, e.ledger.ackedCount*100/e.messages) {
		e.percent++
		e.events.Encode(progressEvent{"progress", e.percent})
	}
}
