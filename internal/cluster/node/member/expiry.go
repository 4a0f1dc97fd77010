// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// lastCall is how long before its end the CA is replaced even while a machine is down. That machine catches up when it returns.
const lastCall = 30 * 24 * time.Hour

// replaceCA decides again from current records. With an old view it would overwrite the key of the CA that it has just made.
func (ro *Rotation) replaceCA(ctx context.Context, c *etcd.Client) error {
	s, err := c.Load(ctx)
	if err != nil || !ro.mustReplaceCA(s) {
		return err
	}
	return ro.Rotate(ctx, c, s)
}

func (ro *Rotation) mustReplaceCA(s *registry.Snapshot) bool {
	now := time.Now()
	return isReplacementDue(s, ro.records.UpHostsWhere(s, func(c client.Certificate) bool { return now.Unix() < c.Until }), now)
}

// isReplacementDue reports whether the cluster has to replace its CA by itself. up are the machines that are up, and whose
// certificates are valid by this host's clock. A clock that has jumped finds no quorum of those, or a CA that has already expired.
// It must not make a CA, because the others would refuse that as not valid yet.
func isReplacementDue(s *registry.Snapshot, up []string, now time.Time) bool {
	cas, err := certs.Parse(s.Trust.CA)
	if err != nil || len(cas) == 0 {
		return false
	}
	switch left := cas[0].NotAfter.Sub(now); {
	case left <= 0 || left > registry.CAReplacement:
		return false
	case left > lastCall:
		return len(up) == len(s.Nodes)
	}
	return 2*len(up) >= len(s.Nodes)
}
