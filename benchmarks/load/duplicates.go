package main

import "hash/crc32"

// A fate is what became of a message's last delivery.
type fate uint8

const (
	undelivered fate = iota
	held
	abandoned
	deleted
)

var causes = [...]string{held: "before the delete's answer", abandoned: "after a failed delete", deleted: "after the delete"}

// deliveries has the last delivery of each message, by its number, and tells from it why a body came again.
type deliveries struct {
	last    []delivery
	byCause map[string]uint64
}

type delivery struct {
	idSum uint32
	fate  fate
}

func (d *deliveries) record(number uint64, messageID []byte) {
	for uint64(len(d.last)) <= number {
		d.last = append(d.last, delivery{})
	}
	before, idSum := d.last[number], crc32.ChecksumIEEE(messageID)
	d.last[number] = delivery{idSum, held}
	switch {
	case before.fate == undelivered:
	case before.idSum != idSum:
		d.byCause["stored twice"]++
	default:
		d.byCause[causes[before.fate]]++
	}
}

func (d *deliveries) settle(numbers []uint64, outcome fate) {
	for _, number := range numbers {
		d.last[number].fate = outcome
	}
}
