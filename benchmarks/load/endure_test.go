package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestEndureModeFindsALossThatAFailedSendHidesInTheCounts(t *testing.T) {
	server, sends := &standIn{}, 0
	server.spoil = func(_ int, action, answer string) (int, string) {
		if action == "SendMessageBatch" {
			switch sends++; sends {
			case 2:
				return 400, "stored, but not acknowledged"
			case 4:
				server.waiting = server.waiting[:len(server.waiting)-10]
			}
		}
		return 200, answer
	}
	result, events := play(t, server, "-mode", "endure", "-messages", "200", "-backlog", "50", "-batch", "10", "-clients", "1")
	if result.Sent != 210 || result.Acked != 200 || result.Received != 200 || result.Unreceived != 10 {
		t.Errorf("%+v", result)
	}
	if len(events) != 102 || len(server.waiting) != 0 {
		t.Errorf("%d waiting, events: %v", len(server.waiting), events)
	}
}

func TestEndureModeRetriesUnderOneIdAndCountsEveryCopy(t *testing.T) {
	server, attempts := &standIn{}, []string{}
	ids := map[string]int{}
	server.spoil = func(_ int, action, answer string) (int, string) {
		id := server.header.Get("Amz-Sdk-Invocation-Id")
		if ids[id]++; action == "SendMessage" {
			attempts = append(attempts, fmt.Sprint(ids[id], " ", server.header.Get("Amz-Sdk-Request")))
			if len(attempts) <= sdkAttempts {
				return 503, "stored, but not acknowledged"
			}
		}
		return 200, answer
	}
	result, _ := play(t, server, "-mode", "endure", "-messages", "1", "-backlog", "5", "-clients", "1", "-drain", "4s")
	if strings.Join(attempts, ",") != "1 attempt=1; max=3,2 attempt=2; max=3,3 attempt=3; max=3,1 attempt=1; max=3" {
		t.Error(attempts)
	}
	if result.Retries != 2 || result.Errors != 1 || result.Duplicates != 2 {
		t.Errorf("%+v", result)
	}
}

func TestADuplicateIsCountedByWhatCameBefore(t *testing.T) {
	d := deliveries{byCause: map[string]uint64{}}
	d.record(3, []byte("a"))
	for _, outcome := range []fate{held, abandoned, deleted} {
		d.settle([]uint64{3}, outcome)
		d.record(3, []byte("a"))
	}
	d.record(3, []byte("b"))
	if !maps.Equal(d.byCause, map[string]uint64{causes[held]: 1, causes[abandoned]: 1, causes[deleted]: 1, "stored twice": 1}) {
		t.Error(d.byCause)
	}
}
