package main

import "time"

// endurance is what the clients of the mode endure share.
type endurance struct {
	*session
	activeAt int64 // when a message was last acknowledged or received
	percent  uint64
}

type progressEvent struct {
	Event   string `json:"event"`
	Percent uint64 `json:"percent"`
}

const endurerPause = int64(100 * time.Millisecond)

// endurer sends while fewer than -backlog messages wait, and otherwise receives and deletes. It outlasts failed calls,
// repeats none, and leaves when no client has sent or received a message for -drain.
type endurer struct {
	*endurance
	targets, sources ring
	out              batchOut
	hand             hand
	pausedUntil      int64
}

func (e *endurer) next(c *client, now int64) verdict {
	acked := e.ledger.ackedCount
	switch {
	case len(e.hand.handles) > 0:
		e.hand.askToDelete(&e.load, c)
	case now-e.activeAt > int64(e.drain):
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
		return e.hand.deleted(&e.load, body)
	case sending:
		count, err = e.out.answered(&e.load, body)
		e.reportProgress()
	default:
		count, err = e.hand.received(&e.load, body, now)
	}
	if count > 0 {
		e.activeAt = now
	} else {
		e.pausedUntil = now + endurerPause
	}
	return count, err
}

func (e *endurer) failed(*client) {
	e.hand.drop()
	e.pausedUntil = clock() + endurerPause
}

func (e *endurance) reportProgress() {
	for e.percent < min(100, e.ledger.ackedCount*100/e.messages) {
		e.percent++
		e.events.Encode(progressEvent{"progress", e.percent})
	}
}
