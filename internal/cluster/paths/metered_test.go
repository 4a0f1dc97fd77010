// SPDX-License-Identifier: Apache-2.0

package paths

import (
	"errors"
	"log/slog"
	"net/netip"
	"testing"
)

// A metered link stays up between its probes, and one that carries only small packets is reported, even if it never carried others.
func TestMeteredLink(t *testing.T) {
	w := New(Host{netip.MustParseAddrPort("127.0.0.1:1")}, slog.New(slog.DiscardHandler))
	w.SetPeers(map[string]Host{"w": {netip.MustParseAddrPort("127.0.0.1:2")}}, "w")
	p := w.peers["w"]
	for _, want := range []error{ErrMTU, nil, ErrMTU} {
		probes := 0
		for range 5 * meteredEvery / slowEvery {
			w.round += slowEvery
			if w.probe(); p.skipped != w.round {
				probes++
				p.links[First].answered(w.round, want == nil)
			}
		}
		if got := w.States(); len(got) != 1 || !errors.Is(got[0].Trouble, want) || want == nil && probes != 5 {
			t.Errorf("after %d probes: %v, want %v", probes, got, want)
		}
	}
}
