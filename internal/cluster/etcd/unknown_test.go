// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// A record keeps the fields of a later release, at any depth, and loses those that this release has cleared.
func TestKeepUnknown(t *testing.T) {
	const stored = `{"name":"db","future":18446744073709551615,"move":{"to":"b","why":"x"},"deleted":true,
		"spec":{"cpus":1,"host":"a","tpm":{"version":2}},"detached":[{"disk":"one","tier":1},{"disk":"two","tier":2}]}`
	var v registry.VM
	if err := json.Unmarshal([]byte(stored), &v); err != nil {
		t.Fatal(err)
	}
	v.Spec.CPUs, v.Spec.Host, v.Move, v.Deleted, v.Detached = 2, "", nil, false, v.Detached[1:]
	got := keepUnknown([]byte(stored), v)
	for text, want := range map[string]bool{`"future":18446744073709551615`: true, `"tpm":{"version":2}`: true, `"cpus":2`: true, `"tier":2`: true,
		`"tier":1`: false, `"host"`: false, `"why"`: false, `"deleted"`: false} {
		if strings.Contains(got, text) != want {
			t.Errorf("%s is there: %v, in %s", text, !want, got)
		}
	}
}

// A ledger that release 0.10 has stored in two records is read as one, and no open trouble is lost or doubled by a write.
func TestLedgerOfRelease10(t *testing.T) {
	c := found(t, serveVia(t, StandIn(t)))
	err := c.writeIf(t.Context(), unchanged(notificationsKey, 0), clientv3.OpPut(notificationsKey, `{"targets":[{"name":"ops"}],"open":[{"kind":"outage"}]}`),
		clientv3.OpPut(annexKey, `{"open":[{"kind":"down"}],"unstable":[{}]}`))
	for _, vm := range []string{"db", "web"} {
		err = errors.Join(err, c.EditLedger(t.Context(), func(l *notify.Ledger) error {
			if len(l.Targets) != 1 || len(l.Open) != 2 || len(l.Unstable) != 1 {
				t.Errorf("before the write for %s: %+v", vm, l)
			}
			l.Guarded = append(l.Guarded, vm)
			return nil
		}))
	}
	if err != nil {
		t.Fatal(err)
	}
}
