// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
)

// A machine is hashed once in each period if a follower, a recording or an archive gets its log, and otherwise never.
func TestHashesNeedAReader(t *testing.T) {
	const periods = 5
	readers := map[string]func(*primary) error{
		"nobody":      nil,
		"a recording": func(p *primary) error { p.cfg.Sink = func(event.Entry) error { return nil }; return nil },
		"an archive":  func(p *primary) error { p.archiver = &archiver{Replica: p.Replica}; return nil },
		"a follower": func(p *primary) error {
			f, err := p.ft.Attach(0, 1, ft.Peer{})
			if err != nil {
				return err
			}
			return f.Begin(0, 0)
		},
	}
	for name, add := range readers {
		cfg := machinetest.Config(t, 1, "-DWORK=100000000")
		m, err := machine.New(cfg, make([]byte, cfg.RAM))
		if err != nil {
			t.Fatal(err)
		}
		p := &primary{leader: &leader{}}
		p.live = newLive(newReplica(DefaultConfig(), World{Clock: stepClock{m: m}}), p)
		p.cfg.FT.VM = [16]byte{1}
		hashes, want := 0, 0
		if p.ft, err = ft.NewPrimary(0, p.cfg.FT, 1, 0, 0, 0); err == nil && add != nil {
			want, err = periods, add(p)
		}
		if err != nil {
			t.Fatal(err)
		}
		r := &replaying{live: p.live, Recorder: replay.NewRecorder(m, 0, 0, func(event.Entry) { hashes++ })}
		for ; r.now < periods*r.cfg.HashEvery; r.now += ft.Millisecond {
			r.hash()
		}
		if hashes != want {
			t.Errorf("for %s, %d periods have %d hashes", name, periods, hashes)
		}
	}
}
