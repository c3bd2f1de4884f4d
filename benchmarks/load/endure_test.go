package main

import "testing"

func TestEndureModeFindsALossThatAFailedSendHidesInTheCounts(t *testing.T) {
	server, sends := &standIn{}, 0
	server.spoil = func(_ int, action, answer string) (int, string) {
		if action == "SendMessageBatch" {
			switch sends++; sends {
			case 2:
				return 503, "stored, but not acknowledged"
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
