// SPDX-License-Identifier: Apache-2.0

package member

import (
	"cmp"
	"context"
	"slices"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/base/release"
	"tandem/internal/cluster/node/peerquery"
)

// releaseTime is how long a silent server delays the start of a daemon.
const releaseTime = time.Second

// CheckReleases asks the other servers for their releases, and fails if one that answers is too old or too new. The records can't
// tell, because they say what a machine has run when it was last up. It needs no etcd, and changes nothing.
func (mb *Member) CheckReleases(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	set := mb.records.Settings()
	servers := slices.DeleteFunc(mb.Caller.Servers(mb.History()), func(s peerquery.Server) bool { return set == nil || s.Removed || s.Cluster != set.Cluster })
	return cmp.Or(async.Map(servers, func(s peerquery.Server) error {
		if n, err := mb.Caller.ReleaseOf(ctx, s.Machine.Machine); err == nil {
			return release.Check(s.Name, n)
		}
		return nil
	})...)
}
