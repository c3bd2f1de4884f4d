package main

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"math/rand"
	"strconv"
)

// The ledger writes the messages and tracks which were acknowledged, which were received, and which were duplicated.
//
// A body is a header of hex digits, then filler:   run (8) | number (12) | sent at, ns (16) | letters and digits …
// so it needs no escaping in JSON, XML or a form, and a received body shows its number and its age.
// Of a published message, each listener's copy is counted.
type ledger struct {
	run      [8]byte
	filler   []byte
	copies   uint64 // of each message
	sent     uint64
	acked    bitset
	received bitset

	ackedCount, receivedCount, drainedCount, duplicates uint64

	checkEvery int
	looked     int
	md5Checked uint64
}

const (
	headerBytes  = 36
	numberDigits = 12
)

var (
	errForeign  = errors.New("a body that this run did not write")
	errDigest   = errors.New("the MD5 in the answer is not the body's")
	hexOf       = "0123456789abcdef"
	fillerChars = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
)

func newLedger(size, checkEvery int, seed int64) *ledger {
	random := rand.New(rand.NewSource(seed))
	l := &ledger{filler: make([]byte, size-headerBytes), copies: 1, checkEvery: checkEvery}
	for i := range l.filler {
		l.filler[i] = fillerChars[random.Intn(len(fillerChars))]
	}
	appendHex(l.run[:0], uint64(random.Uint32()), 8)
	return l
}

// reserve assigns the numbers of n messages and returns the first.
func (l *ledger) reserve(n int) uint64 {
	first := l.sent
	l.sent += uint64(n)
	return first
}

func (l *ledger) appendBody(dst []byte, number uint64, now int64) []byte {
	dst = append(dst, l.run[:]...)
	dst = appendHex(dst, number, numberDigits)
	dst = appendHex(dst, uint64(now), 16)
	return append(dst, l.filler...)
}

func (l *ledger) acknowledge(number uint64) {
	if l.acked.add(number) {
		l.ackedCount += l.copies
	}
}

// unwrap returns the body that is somewhere in the text; nil if there is none, or its filler has changed.
func (l *ledger) unwrap(text []byte) []byte {
	at := bytes.Index(text, l.run[:])
	if at < 0 || len(text) < at+headerBytes || !bytes.HasPrefix(text[at+headerBytes:], l.filler) {
		return nil
	}
	return text[at : at+headerBytes+len(l.filler)]
}

// receive records a body that the listener at this place received, and returns when it was sent.
func (l *ledger) receive(body []byte, place uint64) (sentAt int64, err error) {
	if len(body) != headerBytes+len(l.filler) || string(body[:8]) != string(l.run[:]) {
		return 0, errForeign
	}
	number, err := parseNumber(body)
	if err != nil || number >= l.sent {
		return 0, errForeign
	}
	at, err := strconv.ParseUint(string(body[8+numberDigits:headerBytes]), 16, 63)
	if err != nil {
		return 0, errForeign
	}
	if l.received.add(number*l.copies + place) {
		l.receivedCount++
	} else {
		l.duplicates++
	}
	return int64(at), nil
}

func parseNumber(body []byte) (uint64, error) {
	return strconv.ParseUint(string(body[8:8+numberDigits]), 16, 64)
}

// countUnreceived counts the acknowledged messages that nobody received. It compares them one by one, since a message
// whose send failed may arrive too, and would hide a lost one in a difference of the counts.
func (l *ledger) countUnreceived() (count uint64) {
	for place := range l.sent * l.copies {
		if l.acked.has(place/l.copies) && !l.received.has(place) {
			count++
		}
	}
	return count
}

// isDue reports whether this message's MD5 is to be checked.
func (l *ledger) isDue() bool {
	l.looked++
	return l.checkEvery > 0 && l.looked%l.checkEvery == 0
}

func (l *ledger) checkMD5(body, digest []byte) error {
	l.md5Checked++
	sum := md5.Sum(body)
	var text [32]byte
	hex.Encode(text[:], sum[:])
	if string(text[:]) != string(digest) {
		return errDigest
	}
	return nil
}

func appendHex(dst []byte, value uint64, digits int) []byte {
	for shift := (digits - 1) * 4; shift >= 0; shift -= 4 {
		dst = append(dst, hexOf[value>>shift&15])
	}
	return dst
}

// bitset grows as needed.
type bitset []uint64

func (b bitset) has(number uint64) bool {
	return number/64 < uint64(len(b)) && b[number/64]>>(number%64)&1 == 1
}

// add reports whether the number was new.
func (b *bitset) add(number uint64) bool {
	for uint64(len(*b)) <= number/64 {
		*b = append(*b, 0)
	}
	word, bit := &(*b)[number/64], uint64(1)<<(number%64)
	isNew := *word&bit == 0
	*word |= bit
	return isNew
}
