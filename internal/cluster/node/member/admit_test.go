// SPDX-License-Identifier: Apache-2.0

package member

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/recordstest"
)

// A cluster that has maxMachines admits no other, and names the limit. With one machine less,
// the admission gets as far as the name, which is reserved.
func TestTooManyMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), etcdtest.New(t).Client(t, "a", "")
		lh, rc := recordstest.Host(t, "a")
		rc.Connect(c)
		s, err := c.Load(ctx)
		if err != nil || c.PutToken(ctx, hashOf("secret"), time.Hour) != nil {
			t.Fatal("can't store a token", err)
		}
		ad := &Admitter{local: lh, records: rc}
		if err := c.ReserveName(ctx, "new", "another host"); err != nil {
			t.Fatal(err)
		}
		for count := 1; count <= maxMachines; count++ {
			if err := c.SaveNode(ctx, s, client.Node{Name: fmt.Sprint("host", count), Release: client.Release(release.Current), Witness: count%2 == 0}); err != nil {
				t.Fatal(err)
			}
			want, asked := map[int]string{maxMachines - 1: "another host is joining", maxMachines: "the limit is 256"}[count]
			if !asked {
				continue
			}
			_, err := ad.admission(ctx, admissionRequest{Secret: "secret", Name: "new", Address: "127.0.0.1", Peer: "https://127.0.0.1:2", Release: client.Release(release.Current)})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("with %d machines: %v, want %q", count, err, want)
			}
		}
	})
}
