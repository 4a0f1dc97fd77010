// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tandem/internal/core/world"
)

type hostClock struct{ now world.Time }

func (c *hostClock) Now() world.Time { return c.now }
func (c *hostClock) Wall() uint64    { return 1 << 60 }

// On both engines, a job that is due in a second does not start during the first ten, and the time then passes as usual.
func TestPastClocks(t *testing.T) {
	const milli, second = world.Time(time.Millisecond), world.Time(time.Second)
	host, frozen := &hostClock{}, false
	for engine, clock := range map[string]pastClock{"jit": slowClock{host: host}, "kvm": &haltingClock{host: host, freeze: func() { frozen = true }}} {
		var shown, counted world.Time // by the clock, and by real processors
		host.now = 0
		for job := second; job <= 3*second; job += second {
			for shown < job {
				next, _ := clock.turn(func() (world.Time, bool) {
					if clock.Now() < shown || clock.Wall() != 0 || engine == "kvm" && clock.Now() != counted {
						t.Fatalf("%s: the clock shows %v after %v, and the processors %v", engine, clock.Now(), shown, counted)
					}
					frozen, shown = false, clock.Now()
					return job, false
				})
				sleep := min(max(next-host.now, 0), 7*milli) // a frame may come at any time
				if host.now += sleep; !frozen {
					counted += sleep
				}
			}
			if want := job + 9500*milli; host.now != want {
				t.Errorf("%s: the job of %v starts after %v, want %v", engine, job, host.now, want)
			}
		}
	}
}

// mutedConn loses what is written to it, once it is told to.
type mutedConn struct {
	net.Conn
	muted atomic.Bool
}

func (c *mutedConn) Write(b []byte) (int, error) {
	if c.muted.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A search waits for a client that is slow, but not for one that has gone silent.
func TestSilentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, a := net.Pipe()
		b, far := net.Pipe() // with a relay between them, both ends can write first
		go func() { _, _ = io.Copy(a, b); a.Close() }()
		go func() { _, _ = io.Copy(b, a); b.Close() }()
		client, ended := &mutedConn{Conn: far}, make(chan error, 1)
		go func() { ended <- service{}.serve(t.Context(), server) }()
		if _, err := BeginSearch(client); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Hour); len(ended) > 0 {
			t.Fatal("the search has ended although its client answers")
		}
		client.muted.Store(true)
		if time.Sleep(maxSilence + time.Second); len(ended) == 0 {
			t.Fatal("the search goes on")
		}
	})
}
