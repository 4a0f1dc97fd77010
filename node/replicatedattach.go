// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/etcd"
	"tandem/host/site"
	"tandem/registry"
	"tandem/world"
)

// Replicated disks are attached to a VM, detached from it, and deleted.

func detachedDisk(v registry.VM, disk string) (registry.DetachedDisk, bool) {
	if i := slices.IndexFunc(v.Detached, func(d registry.DetachedDisk) bool { return d.Disk == disk }); i >= 0 {
		return v.Detached[i], true
	}
	return registry.DetachedDisk{}, false
}

func forgetDetached(v *registry.VM, disk string) {
	v.Detached = slices.DeleteFunc(slices.Clone(v.Detached), func(d registry.DetachedDisk) bool { return d.Disk == disk })
}

// attachReplicated puts a new replicated disk, or one that was detached, into an empty drive.
func (n *Node) attachReplicated(r *http.Request, s *registry.Snapshot, v registry.VM, slot int, q AttachRequest) (any, error) {
	ctx, runs := r.Context(), on(s, v) || there(instanceOf(s, v).Primary)
	d, detached := detachedDisk(v, string(q.Disk))
	job := diskJob{Adopt: !runs}
	switch {
	case q.Disk == Replicated:
		d = registry.DetachedDisk{Disk: site.NewReplicated(), Size: q.Bytes}
		job.Create, job.Bytes = d.Disk, d.Size
		if err := checkReplicatedSize(d.Size); err != nil {
			return nil, err
		}
	case !detached:
		return nil, refuse("%s is not a disk that was detached from %s: tandem disk list shows detached disks, and replicated,size=50G creates a new one", q.Disk, v.Name)
	case s.Filling(v) != nil:
		return nil, unfit(s, v)
	}
	host, err := n.attachHost(ctx, s, v, runs, d)
	if err == nil {
		err = n.diskJobAt(ctx, s, host, v.Name, job)
	}
	if err == nil && runs {
		err = n.give(r, order{name: "attach", slot: slot, disk: d.Disk})
	}
	if err != nil {
		return nil, err
	}
	return n.edit(ctx, v.Name, func(v *registry.VM) {
		putDisk(&v.Spec, slot, registry.Disk(d.Disk), d.Size)
		v.NoteDiskChange(registry.DiskChange{At: time.Now().UTC(), Slot: slot, New: d.Disk, Returned: detached})
		forgetDetached(v, d.Disk)
	})
}

// attachHost is the host on which a disk joins the VM's other disks.
func (n *Node) attachHost(ctx context.Context, s *registry.Snapshot, v registry.VM, runs bool, d registry.DetachedDisk) (string, error) {
	var hosts []string
	switch {
	case runs:
		p, _, _, err := n.find(ctx, v.Name)
		if err != nil {
			return "", err
		}
		hosts = []string{p.peer.Name}
	case len(replicatedDisks(v.Spec)) > 0:
		if hosts = upHosts(s, currentHosts(s, v)); len(hosts) == 0 {
			return "", refuse("%s: %s", v.Name, whereDisksAre(s, v))
		}
	case d.Hosts != nil:
		hosts = upHosts(s, d.Hosts)
	default:
		hosts = []string{n.set.Name}
		if n.set.Witness {
			return "", refuse("this is a witness, which stores no disks: run the command on a host that runs VMs")
		}
	}
	for _, h := range hosts {
		if d.Hosts == nil || slices.Contains(d.Hosts, h) && slices.Contains(holdersOf(s, d.Disk), h) {
			return h, nil
		}
	}
	if hosts = detachedHosts(s, d); len(hosts) == 0 { // A host in the record may have been removed, or replaced by an empty one.
		return "", refuse("no host of the cluster has the current copy of %s, which was on %s: bring that host back with its disks, or restore a snapshot", d.Disk, strings.Join(d.Hosts, " and "))
	}
	return "", refuse("the current copy of %s is on %s: start %s and migrate it there first", d.Disk, strings.Join(hosts, " and "), v.Name)
}

// checkDetach refuses to take a replicated disk out of a VM that is off while none of its copies is
// current. Nobody could choose one afterwards, so the disk could never be attached again. A disk
// that only dead hosts have may go, and so may any disk while the VM's disks are incomplete.
func checkDetach(s *registry.Snapshot, v registry.VM, disk string) error {
	holders := holdersOf(s, disk)
	current := func(host string) bool { return s.Storage[host].VMs[v.Name].Current(s.Claims[v.Name], []string{disk}) }
	mayReturn := func(host string) bool { h, _ := s.Node(host); return h.Dead == "" }
	if there(instanceOf(s, v).Primary) || s.Filling(v) != nil || slices.ContainsFunc(holders, current) || !slices.ContainsFunc(holders, mayReturn) {
		return nil
	}
	return refuse("%s could not be attached to %s again, because none of its copies is current: first choose a copy from 'tandem disk list' "+
		"with 'tandem start %s --from-stale HOST', or restore a snapshot", disk, v.Name, v.Name)
}

// detached is a disk that is about to be taken out of a VM.
func detached(s *registry.Snapshot, v registry.VM, slot int) registry.DetachedDisk {
	d := registry.DetachedDisk{Disk: v.Spec.Disks[slot].Address(), Size: v.Spec.Sizes[slot], Hosts: []string{}}
	for _, h := range s.Nodes {
		if s.Storage[h.Name].VMs[v.Name].Current(s.Claims[v.Name], []string{d.Disk}) {
			d.Hosts = append(d.Hosts, h.Name)
		}
	}
	if len(d.Hosts) == 0 { // its report is still to come
		d.Hosts = append(d.Hosts, s.Claims[v.Name].Node)
	}
	return d
}

// newMoveTarget makes the replicated disk that a shared one is converted to, on the primary's host.
func (n *Node) newMoveTarget(ctx context.Context, v registry.VM, slot int) (string, error) {
	old := v.Spec.Disks[slot]
	switch {
	case site.IsReplicated(old.Address()):
		return "", refuse("disk %d of %s is replicated already: to move a copy to another host, use tandem migrate or tandem ft migrate-backup", slot, v.Name)
	case sharesDisk(old):
		return "", refuse("disk %d of %s is shared with other VMs, which could not reach a replicated disk: leave it in its store", slot, v.Name)
	}
	spec := v.Spec
	if err := measure(ctx, &spec); err != nil {
		return "", refuse("%w", err)
	}
	p, s, _, err := n.find(ctx, v.Name)
	if err != nil {
		return "", err
	}
	job := diskJob{Create: site.NewReplicated(), Bytes: spec.Sizes[slot]}
	return job.Create, n.diskJobAt(ctx, s, p.peer.Name, v.Name, job)
}

// deleteDisk deletes all copies of a replicated disk that is in no drive.
func (n *Node) deleteDisk(r *http.Request) (any, error) {
	disk := world.ReplicatedPrefix + strings.TrimPrefix(r.PathValue("disk"), world.ReplicatedPrefix)
	return struct{}{}, n.retry(r.Context(), func(c *etcd.Client, s *registry.Snapshot) error {
		if v, used := userOf(s, disk); used && !v.Deleted {
			return refuse("%s is a disk of the VM %s: detach it first, or use tandem delete %s --delete-disks", disk, v.Name, v.Name)
		}
		if vm := n.movingTo(r.Context(), s, disk); vm != "" {
			return refuse("a disk of %s is being moved to %s: cancel that first with tandem disk move %s --cancel", vm, disk, vm)
		}
		found := len(holdersOf(s, disk)) > 0
		for _, v := range s.VMs {
			if _, has := detachedDisk(v, disk); has {
				found = true
				forgetDetached(&v, disk)
				if err := c.SaveVM(r.Context(), s, v); err != nil {
					return err
				}
			}
		}
		if !found {
			return missing("replicated disk", r.PathValue("disk"))
		}
		return discard(r.Context(), c, s, disk)
	})
}

// movingTo names the VM that is moving one of its disks to a replicated disk, if there is one.
func (n *Node) movingTo(ctx context.Context, s *registry.Snapshot, disk string) string {
	for _, v := range s.VMs {
		if !v.Power || !s.Storage[s.Claims[v.Name].Node].VMs[v.Name].HasAll([]string{disk}) {
			continue
		}
		if m, err := n.diskMoveOf(ctx, v.Name); err == nil && m.To == disk && m.Phase != "" {
			return v.Name
		}
	}
	return ""
}

// allReplicated are the replicated disks that belong to a VM, attached or not.
func allReplicated(v registry.VM) []string {
	disks := replicatedDisks(v.Spec)
	for _, d := range v.Detached {
		disks = append(disks, d.Disk)
	}
	return disks
}

// newestCopy finds the host whose copies of a VM's disks were current when its cluster was lost, or
// says why that is unknown. It needs as many copies as the VM had: a missing one may be the newest.
func newestCopy(s *registry.Snapshot, v registry.VM, had int) (host string, err error) {
	var newest registry.Claim
	rival := ""
	copies, disks := 0, replicatedDisks(v.Spec)
	for _, h := range s.Nodes {
		files := s.Storage[h.Name].VMs[v.Name]
		if _, up := s.Alive[h.Name]; !up || !slices.ContainsFunc(disks, func(d string) bool { return files.HasAll([]string{d}) }) {
			continue
		}
		copies++
		switch {
		case len(files.Claims) == 0:
		case files.Claims[0].Epoch > newest.Epoch:
			newest, host, rival = files.Claims[0], h.Name, ""
		case files.Claims[0].Epoch == newest.Epoch && files.Claims[0] != newest:
			rival = h.Name
		}
	}
	if v.FT {
		had = max(had, 2)
	}
	switch {
	case copies < had:
		return "", fmt.Errorf("some hosts that had its replicated disks are missing, so the newest copy is unknown "+
			"(to use it, join those hosts, run 'tandem delete %s' and restore again)", v.Name)
	case rival != "":
		return "", fmt.Errorf("%s and %s both tried to continue it without the other, and only the lost cluster knew which of them did", host, rival)
	case !s.Storage[host].VMs[v.Name].HasAll(disks):
		return "", errors.New("no host has a complete set of its newest replicated disks")
	}
	return host, nil
}
