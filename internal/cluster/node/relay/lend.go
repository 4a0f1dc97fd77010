// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"
	"fmt"
	"net/url"

	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
)

// Lending names the directory with the certificates for a store.
type Lending struct {
	Directory string `json:"directory"`
}

// LendCertificates lets the running copies of a VM open a disk that they were not started with. It does nothing for a disk without TLS.
func (rl *Relay) LendCertificates(ctx context.Context, s *registry.Snapshot, vm string, disk volume.Disk) error {
	dir, _, _ := nbd.Opens(disk.Address())
	if dir == "" {
		return nil
	}
	if err := rl.table.LendCertificates(vm, dir); err != nil {
		return err
	}
	for _, peer := range rl.records.PeersUp(s) {
		if !s.Copies[vm][peer.Name].Alive {
			continue
		}
		err := rl.peers.AskPeer(ctx, peer, peers.OrderTime, "POST", "vms/"+url.PathEscape(vm)+"/certificates/lend", Lending{dir}, nil)
		if err != nil {
			return fmt.Errorf("%s: %w", peer.Name, err)
		}
	}
	return nil
}

// LendHere answers another host's LendCertificates.
func (rl *Relay) LendHere(_ context.Context, vm string, q Lending) (struct{}, error) {
	return struct{}{}, rl.table.LendCertificates(vm, q.Directory)
}
