// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"

	"tandem/cluster"
	"tandem/host/site"
	"tandem/registry"
	"tandem/world/changes"
)

// A replicated disk is a sparse file on each host that has run a copy of its VM. One rule says
// which files count: a host's copies are current if the mark beside them names the VM's claim
// (package site). Every host reports its marks (storage.go), and a VM starts only where they are
// current. A backup may be placed on any host with enough space, because its primary
// resynchronizes it.

// Replicated asks for a new replicated disk, wherever a request names a disk.
const Replicated = "replicated"

// replicatedLabel is among the labels of each VM that has had a replicated disk, and each host that
// can keep such disks has it. So a daemon of an older version never starts such a VM.
const replicatedLabel = "replicated disks"

// flushOne is the option by which a flush does not wait for the backup's disk.
const flushOne = "flush=one"

func isNewReplicated(disk registry.Disk) bool { return disk.Address() == Replicated }

func hasReplicatedAddress(disk registry.Disk) bool { return site.IsReplicated(disk.Address()) }

// isReplicated reports a replicated disk, whether it has its address yet or not.
func isReplicated(disk registry.Disk) bool {
	return isNewReplicated(disk) || site.IsReplicated(disk.Address())
}

// replicatedDisks are the addresses of a VM's replicated disks.
func replicatedDisks(s registry.Spec) (list []string) {
	for _, disk := range s.Disks {
		if site.IsReplicated(disk.Address()) {
			list = append(list, disk.Address())
		}
	}
	return list
}

// needReplicated keeps a VM to the hosts that can keep replicated disks.
func needReplicated(s *registry.Spec) {
	if len(replicatedDisks(*s)) > 0 && !slices.Contains(s.Labels, replicatedLabel) {
		s.Labels = append(slices.Clone(s.Labels), replicatedLabel)
	}
}

// checkReplicatedSize refuses a size that a replicated disk can't have.
func checkReplicatedSize(size uint64) error {
	switch {
	case size == 0:
		return refuse("a replicated disk that is not filled from an image needs a size: write replicated,size=50G")
	case size%512 != 0 || size > changes.MaxDisk:
		return refuse("a replicated disk of %d bytes: give a multiple of 512, at most %dT", size, changes.MaxDisk>>40)
	}
	return nil
}

// nameReplicated gives each replicated disk that a new VM asks for its address and its size, and
// returns their slots. A disk is as large as the image's in that slot unless a size is given.
func (n *Node) nameReplicated(s *registry.Spec) (slots []int, err error) {
	s.Disks = slices.Clone(s.Disks)
	for i, disk := range s.Disks {
		if site.IsReplicated(disk.Address()) {
			return nil, refuse("disk %s exists already, and can't be given to a new VM: write --disk replicated for a new one, or clone the VM that has it", disk.Address())
		}
		if !isNewReplicated(disk) {
			continue
		}
		if s.Sizes[i] == 0 {
			if s.Sizes[i], err = n.imageDisk(*s, i); err != nil {
				return nil, refuse("%w", err)
			}
		}
		if err := checkReplicatedSize(s.Sizes[i]); err != nil {
			return nil, err
		}
		s.Disks[i], slots = disk.At(site.NewReplicated()), append(slots, i)
	}
	needReplicated(s)
	return slots, nil
}

// currentHosts are the hosts from whose copies of its replicated disks a VM may boot.
func currentHosts(s *registry.Snapshot, v registry.VM) (hosts []string) {
	disks := replicatedDisks(v.Spec)
	for _, h := range s.Nodes {
		if len(disks) > 0 && s.Storage[h.Name].VMs[v.Name].Current(s.Claims[v.Name], disks) {
			hosts = append(hosts, h.Name)
		}
	}
	return hosts
}

// upHosts leaves out the hosts that are down.
func upHosts(s *registry.Snapshot, hosts []string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { _, up := s.Alive[h]; return !up })
}

// diskHost is a host that can read all disks of a VM that is off: this one if it can.
func (n *Node) diskHost(s *registry.Snapshot, v registry.VM) (string, error) {
	hosts := upHosts(s, currentHosts(s, v))
	switch {
	case len(replicatedDisks(v.Spec)) == 0 || slices.Contains(hosts, n.set.Name):
		return n.set.Name, nil
	case len(hosts) == 0:
		return "", refuse("%s: %s", v.Name, whereDisksAre(s, v))
	}
	return hosts[0], nil
}

// whereDisksAre explains to an operator why no host that is up has the current disks of a VM.
func whereDisksAre(s *registry.Snapshot, v registry.VM) string {
	hosts := currentHosts(s, v)
	if owner := s.Claims[v.Name].Node; len(hosts) == 0 && len(upHosts(s, []string{owner})) == 0 && owner != "" {
		hosts = []string{owner} // it was lost before it could report
	}
	text := "no host has the current copy of its disks"
	remedy := "restore a snapshot"
	if len(hosts) > 0 {
		text, remedy = "the current copy of its disks is on "+strings.Join(hosts, " and ")+", which is down", "bring that host back"
	}
	for _, h := range s.Nodes {
		if _, up := s.Alive[h.Name]; up && s.Storage[h.Name].VMs[v.Name].HasAll(replicatedDisks(v.Spec)) {
			return fmt.Sprintf("%s: %s, or accept a loss of data with 'tandem start %s --from-stale %s'", text, remedy, v.Name, h.Name)
		}
	}
	return text + ": " + remedy
}

// observeDisks tells the planner where a VM may start, and how much space a further copy needs.
func observeDisks(s *registry.Snapshot, v registry.VM, want *cluster.VM, in *cluster.Instance) {
	disks := replicatedDisks(v.Spec)
	if len(disks) == 0 {
		return
	}
	in.Replicated, in.Disks, in.Stored = true, currentHosts(s, v), map[string]int64{}
	for _, h := range s.Nodes {
		used := bounded(s.Storage[h.Name].VMs[v.Name].Used(disks))
		if in.Stored[h.Name] = used; slices.Contains(in.Disks, h.Name) {
			want.Space = max(want.Space, used)
		}
	}
}

func bounded(bytes uint64) int64 { return int64(min(bytes, cluster.MaxSpace)) }
