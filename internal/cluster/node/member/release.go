// SPDX-License-Identifier: Apache-2.0

package member

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
)

// releaseTime is how long a silent server delays the start of a daemon.
const releaseTime = time.Second

// CheckReleases asks the other servers for their releases, and fails if one that answers is too old or too new. The records can't
// tell, because they say what a machine has run when it was last up. It needs no etcd, and changes nothing.
func (mb *Member) CheckReleases(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	servers := mb.otherServers()
	errs := make([]error, len(servers))
	var all sync.WaitGroup
	for i, m := range servers {
		all.Go(func() {
			n, err := mb.Caller.ReleaseOf(ctx, m)
			// A daemon before 0.10 has no peer query and no machine key, and shows its certificate instead.
			if other, is := errors.AsType[keyring.OtherKeyError](err); err == nil || is && mb.peers.IsSignedByCA(other.Leaf) {
				errs[i] = release.Check(m.Name, n)
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

// otherServers lists the servers of this cluster. A state directory from before 0.10 has only the addresses of their etcd.
func (mb *Member) otherServers() (list []client.Machine) {
	set := mb.records.Settings()
	if set == nil {
		return nil
	}
	for _, s := range mb.Caller.Servers(mb.History()) {
		if !s.Removed && s.Cluster == set.Cluster {
			list = append(list, s.Machine.Machine)
		}
	}
	if len(mb.keyring.State().Machines) > 0 || !set.Embedded {
		return list
	}
	for _, url := range slices.DeleteFunc(set.EtcdURLs(), func(url string) bool { return url == set.ClientURL() }) {
		other := local.SettingsAt(url)
		list = append(list, client.Machine{Name: "the server at " + other.Address, Join: other.JoinAddr()})
	}
	return list
}
