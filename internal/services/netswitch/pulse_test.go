// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net"
	"testing"
	"time"
)

// A switch tells a server of another one only after that one has left its pulse, and only for a minute.
func TestPulses(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, err := NewServer(Config{})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})

	a, b, began := [pulseSize]byte{1}, [pulseSize]byte{2}, time.Now()
	if _, err := ExchangePulses(t.Context(), l.Addr().String(), a, b); err == nil {
		t.Error("a has heard b, which has sent nothing")
	}
	if age, err := ExchangePulses(t.Context(), l.Addr().String(), b, a); err != nil || age > time.Since(began) {
		t.Errorf("b has heard a %v ago: %v", age, err)
	}
	question := append(append(le.AppendUint16([]byte(magic), protocolVersion), b[:]...), a[:]...)
	if got := s.pulses.answer(question, time.Now().Add(2*pulseLife)); got.status == statusDone {
		t.Errorf("the switch still knows a: %+v", got)
	}
	if got := s.pulses.answer(question[:20], time.Now()); got.status == statusDone {
		t.Errorf("a short message gets %+v", got)
	}
}
