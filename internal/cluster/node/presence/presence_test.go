// SPDX-License-Identifier: Apache-2.0

package presence

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
)

// A witness has a server's newest times either way. etcd gets them only while the witness does not fetch them, and gets all else.
func TestTimesSpareEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, server := t.Context(), etcdtest.New(t)
		c, witness := server.Client(t, "a", ""), server.Client(t, "w", "")
		_, rc := recordstest.Host(t, "a")
		rc.SetNewest(&registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "w", Witness: true}}})
		an := NewAnnouncer(rc)
		writes := func(result client.Result, fetches bool) int64 {
			t.Helper()
			before, _ := server.Size()
			for range 20 {
				time.Sleep(time.Second)
				found := registry.Finding{Result: result, At: time.Now().UTC()}
				an.Renew(ctx, c)
				an.Announce(ctx, c, registry.Alive{Archived: map[string]registry.Archived{"db": {Saved: found.At}},
					Health: &registry.Report{Evidence: map[string]registry.Evidence{"db": {Findings: []registry.Finding{found}}}}})
				if fetches {
					witness.Refresh("a", an.Next(ctx, "w", 0))
				}
			}
			s, err := witness.Load(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if f := s.Alive["a"].Health.Evidence["db"].Findings[0]; f.Result != result || !f.At.Equal(time.Now()) {
				t.Errorf("the witness sees %+v", f)
			}
			after, _ := server.Size()
			return after - before
		}
		got := []int64{writes(client.Passed, false), writes(client.Passed, true), writes(client.Passed, true), writes(client.Failed, true), writes(client.Failed, false)}
		if want := []int64{20, 1, 0, 1, int64(20 - askTime/time.Second)}; !slices.Equal(got, want) {
			t.Errorf("etcd was written %v times, want %v", got, want)
		}
	})
}
