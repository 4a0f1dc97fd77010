// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"fmt"
	"net/url"
	"strconv"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/diskuse"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/volume"
)

// These functions say what a change of a disk would destroy, for api.Gate. What can't be found out counts as a loss.

// lossOfDetach names the unwritten data of a guest that may be using the disk.
func (dr *Drives) lossOfDetach(ctx context.Context, s *registry.Snapshot, v registry.VM, slot int) []string {
	if api.IsConfirmed(ctx) || !observe.IsThere(observe.InstanceOf(s, v).Primary) {
		return nil
	}
	answer, err := dr.relay.DiskUse(ctx, v.Name, url.Values{"slot": {strconv.Itoa(slot)}})
	if err != nil || !v.Power { // the guest has not stopped yet
		answer.Use = client.UseUnknown
	}
	if answer.Use == client.Unused {
		return nil
	}
	return []string{fmt.Sprintf("disk %d of %s %s: programs would lose their files, and unwritten data would be lost", slot, v.Name, answer.Use.Reason())}
}

// lossOfOverwrite names the data on the target of a move.
func lossOfOverwrite(ctx context.Context, target volume.Disk) []string {
	if api.IsConfirmed(ctx) || target.IsReplicated() {
		return nil
	}
	if why := diskuse.WhyNotEmpty(ctx, target.Address()); why != "" {
		return []string{fmt.Sprintf("%s %s, which would be overwritten", target, why)}
	}
	return nil
}

// LossOfDeletion names the data on replicated disks that are deleted.
func LossOfDeletion(disks ...string) (lost []string) {
	for _, disk := range disks {
		lost = append(lost, fmt.Sprintf("all data on %s would be lost, on all hosts", disk))
	}
	return lost
}
