// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world/checksum"
	"tandem/internal/host/volume"
)

// UserOf finds the VM that has a replicated disk in one of its drives.
func UserOf(s *registry.Snapshot, disk string) (registry.VM, bool) {
	for _, v := range s.VMs {
		if slices.Contains(v.Spec.ReplicatedDisks(), disk) {
			return v, true
		}
	}
	return registry.VM{}, false
}

// HoldersOf are the hosts that have a copy of a replicated disk.
func HoldersOf(s *registry.Snapshot, disk string) (hosts []string) {
	for _, h := range s.Nodes {
		for _, files := range s.Storage[h.Name].VMs {
			if files.HasAll([]string{disk}) {
				hosts = append(hosts, h.Name)
			}
		}
	}
	return hosts
}

// DiskCopies describes each host's copies of a VM's replicated disks.
func DiskCopies(s *registry.Snapshot, v registry.VM) (list []client.DiskCopy) {
	disks, cl, in := v.Spec.ReplicatedDisks(), s.Claims[v.Name], InstanceOf(s, v)
	if len(disks) == 0 {
		return nil
	}
	flushesBoth := !slices.ContainsFunc(v.Spec.Disks, func(d volume.Disk) bool { return d.Options().FlushOne })
	for _, h := range s.Nodes {
		files := s.Storage[h.Name].VMs[v.Name]
		_, up := s.Alive[h.Name]
		c := client.DiskCopy{Host: h.Name, State: client.DiskStale, HostDown: !up, Written: files.Written}
		if running := s.Copies[v.Name][h.Name]; running.Alive {
			c.Trouble = running.Trouble
		}
		backup := cluster.NoCopy
		if up {
			backup = in.BackupOn(h.Name)
		}
		primary := s.Copies[v.Name][cl.Node]
		runsPrimary := h.Name == cl.Node && primary.Token == cl.Owner && primary.Alive
		switch {
		case files.Current(cl, disks), runsPrimary, backup == cluster.Protected && flushesBoth:
			c.State = client.DiskCurrent // the report of the mark may follow in a moment
		case backup == cluster.Protected:
			c.State = client.DiskFollowing
		case backup == cluster.Cloning || backup == cluster.Syncing:
			c.State, c.Done, c.Total = client.DiskSynchronizing, primary.Resynced, primary.Resynced+primary.ResyncLeft
		case !slices.ContainsFunc(disks, func(d string) bool { return files.HasAll([]string{d}) }):
			continue
		case files.Incomplete || !files.HasAll(disks):
			c.State = client.DiskIncomplete
		}
		list = append(list, c)
	}
	return list
}

// CheckStartable says why a VM can't be started as it is.
func CheckStartable(s *registry.Snapshot, v registry.VM) error {
	switch f := s.Provisioning(v); {
	case s.Template(v):
		return api.Refuse("%s is a template: create a VM from it with 'tandem clone %s NAME', or turn it back into a VM with 'tandem template %s --undo'", v.Name, v.Name, v.Name)
	case f == nil:
		return nil
	case f.Over != "":
		return api.Refuse("%s can't be started: %s. Restore a snapshot, or delete the VM and create it again", v.Name, ProvisioningState(f))
	default:
		return api.Refuse("%s can't be started yet: %s", v.Name, ProvisioningState(f))
	}
}

// CheckNotProvisioning refuses a change of a VM's disks while they are being filled, or a rewind is about to fill them.
func CheckNotProvisioning(s *registry.Snapshot, v registry.VM) error {
	if f := s.Provisioning(v); f != nil && f.Over == "" {
		return api.Refuse("the disks of %s cannot be changed now, because %s; try again afterwards", v.Name, ProvisioningState(f))
	}
	if t, runs := s.TaskOf(v.Name, client.TaskRewind); runs && !t.Committed {
		return api.Refuse("the disks of %s cannot be changed while it is being rewound: wait for the task %s, or cancel it", v.Name, t.ID)
	}
	return nil
}

// CheckDeletable refuses to destroy the data of a VM that has deletion protection.
func CheckDeletable(v registry.VM) error {
	if !v.Spec.DeletionProtection {
		return nil
	}
	return client.Failure{Code: http.StatusConflict, Reason: client.DeletionProtected,
		Err: fmt.Errorf("%s has deletion protection, and this would destroy its data: if you mean that, first run 'tandem set %s --deletion-protection=false'", v.Name, v.Name)}
}

// ProvisioningState describes the progress of a clone or a restore that copies a VM's disks.
func ProvisioningState(f *registry.Provisioning) string {
	if f.Over != "" && f.Intact {
		return "its disks are unchanged, because they could not be filled from " + f.From + ": " + f.Over
	}
	if f.Over != "" {
		return "its disks are incomplete, because they could not be filled from " + f.From + ": " + f.Over
	}
	return fmt.Sprintf("its disks are being filled from %s: %d %% of %d MiB", f.From, f.Done*100/max(f.Size, 1), f.Size>>20)
}

// DetachedHosts are the hosts that have a current copy of a detached disk.
func DetachedHosts(s *registry.Snapshot, d client.DetachedDisk) []string {
	return slices.DeleteFunc(HoldersOf(s, d.Disk), func(host string) bool { return !slices.Contains(d.Hosts, host) })
}

const (
	defaultVerifyEvery = 30 * 24 * time.Hour
	// VerifyAgain is the time before a VM's first verification, and before an aborted verification is repeated.
	VerifyAgain = time.Hour
)

// VerificationOf describes the verification of a VM; nil if none of its disks can have checksums.
func VerificationOf(s *registry.Snapshot, v registry.VM) *client.Verification {
	if len(v.Spec.ReplicatedDisks())+len(v.Spec.StoreDisks())+len(v.Detached) == 0 {
		return nil
	}
	info := VerifyPlanOf(s, v)
	for _, st := range s.Storage {
		if at := st.Verified[v.Name]; !at.IsZero() && (info.Others.IsZero() || at.Before(info.Others)) {
			info.Others = at
		}
	}
	return &info
}

// VerifyPlanOf returns the schedule of a VM's verifications, and its primary's runs. The zero VM has the default schedule.
func VerifyPlanOf(s *registry.Snapshot, v registry.VM) client.Verification {
	r := s.Verifications[v.Name]
	info := client.Verification{Rate: cmp.Or(r.Rate, checksum.DefaultVerifyRate), Newest: r.Newest, Completed: r.Completed,
		IsDefault: r.Every == 0 && !r.Never && r.Rate == 0}
	if !r.Never {
		info.Every, info.Next = cmp.Or(r.Every, int64(defaultVerifyEvery/time.Second)), r.Next
	}
	cl := s.Claims[v.Name]
	isLive := func(owner string) bool { return owner == cl.Owner && s.Copies[v.Name][cl.Node].Alive }
	if run := r.Newest; run != nil && run.Running && !isLive(run.Owner) {
		aborted := *run
		aborted.Running, aborted.Error = false, "the VM has stopped or moved"
		info.Newest = &aborted
	}
	return info
}

// CurrentHosts returns the hosts from whose copies of its replicated disks a VM may boot. registry.DiskFiles.Current argues the rule.
func CurrentHosts(s *registry.Snapshot, v registry.VM) (hosts []string) {
	disks := v.Spec.ReplicatedDisks()
	for _, h := range s.Nodes {
		if len(disks) > 0 && s.Storage[h.Name].VMs[v.Name].Current(s.Claims[v.Name], disks) {
			hosts = append(hosts, h.Name)
		}
	}
	return hosts
}

// UpHosts leaves out the hosts that are down.
func UpHosts(s *registry.Snapshot, hosts []string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { _, up := s.Alive[h]; return !up })
}

// WhereDisksAre explains to an operator why no host that is up has the current disks of a VM.
func WhereDisksAre(s *registry.Snapshot, v registry.VM) string {
	hosts := CurrentHosts(s, v)
	if owner := s.Claims[v.Name].Node; len(hosts) == 0 && len(UpHosts(s, []string{owner})) == 0 && owner != "" && !HasLostDisks(s, v) {
		hosts = []string{owner} // it was lost before it could report
	}
	text := "no host has the current copy of its disks"
	remedy := "restore the VM from an archive or a snapshot"
	if len(hosts) > 0 {
		text, remedy = "the current copy of its disks is on "+strings.Join(hosts, " and ")+", which is down", "bring that host back"
	}
	best := BestStaleHost(s, v, UpHosts(s, slices.Sorted(maps.Keys(s.Servers()))))
	isUp := func(host string) bool { _, up := s.Alive[host]; return up }
	distrusted := len(s.Storage[best].VMs[v.Name].Distrusted) > 0
	isRival := func(h client.Node) bool { return s.IsForeign(v, h.Name) && s.MayBeNewer(v, h.Name) }
	switch newest := newestCopy(s, v); {
	case len(hosts) > 0:
	case newest != "" && s.AllReturned(v, isUp):
		return fmt.Sprintf("%s has the newest copy of its disks, from a time that the cluster's records lack: continue from that copy with 'tandem start %s --from-stale %[1]s'", newest, v.Name)
	case distrusted && s.AllReturned(v, isUp) && slices.ContainsFunc(s.Nodes, isRival):
		return fmt.Sprintf("two servers have each continued alone, so no copy is known to be current. By each server's own clock, the last write was %s: "+
			"choose a copy, for example with 'tandem start %s --from-stale %s'. A copy with other writes is then set aside", lastWrites(s, v), v.Name, best)
	case distrusted && s.AllReturned(v, func(string) bool { return true }):
		text, remedy = "a server that was declared dead may have a newer copy of its disks", "bring all servers back"
	}
	if best == "" {
		return text + ": " + remedy
	}
	return fmt.Sprintf("%s: %s, or accept the loss of all writes after %s with 'tandem start %s --from-stale %s'",
		text, remedy, WrittenAt(s.Storage[best].VMs[v.Name].Written), v.Name, best)
}

// lastWrites says when each server's copy of a VM's disks was last written.
func lastWrites(s *registry.Snapshot, v registry.VM) string {
	var list []string
	for _, h := range s.Nodes {
		if files := s.Storage[h.Name].VMs[v.Name]; files.HasAll(v.Spec.ReplicatedDisks()) {
			list = append(list, "on "+h.Name+" at "+WrittenAt(files.Written))
		}
	}
	return strings.Join(list, " and ")
}

// BestStaleHost returns the host whose copy of a VM's disks loses least, or "" if none of the hosts has a copy. A complete copy
// is preferred, then a copy from a time that the records lack, and then the copy that was written last.
func BestStaleHost(s *registry.Snapshot, v registry.VM, hosts []string) string {
	files, newest := func(host string) registry.DiskFiles { return s.Storage[host].VMs[v.Name] }, newestCopy(s, v)
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return !files(host).HasAll(v.Spec.ReplicatedDisks()) })
	if len(hosts) == 0 {
		return ""
	}
	rank := func(host string) int {
		switch {
		case files(host).Incomplete:
			return 0
		case host == newest:
			return 2
		}
		return 1
	}
	return slices.MaxFunc(hosts, func(a, b string) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), files(a).Written.Compare(files(b).Written))
	})
}

// newestCopy returns the host whose copy of a VM's disks was used in a later epoch than any other, if that is also later than the VM's claim.
func newestCopy(s *registry.Snapshot, v registry.VM) (host string) {
	highest := s.Claims[v.Name].Epoch
	for _, h := range s.Nodes {
		switch claims := s.Storage[h.Name].VMs[v.Name].LastClaims(); {
		case len(claims) == 0:
		case claims[0].Epoch > highest:
			host, highest = h.Name, claims[0].Epoch
		case claims[0].Epoch == highest:
			host = ""
		}
	}
	return host
}

// WrittenAt formats the time of a copy's last write. It is unknown if a replica had the files open when they were reported.
func WrittenAt(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format(time.DateTime + " UTC")
}

// SetAsideCopies describes the copies of a VM's disks that were set aside, until they are deleted or adopted.
func SetAsideCopies(s *registry.Snapshot, vm string) (text string) {
	for _, h := range s.Nodes {
		disks := s.Storage[h.Name].VMs[vm].Disks
		for _, address := range slices.Sorted(maps.Keys(disks)) {
			if _, discarded := s.Discards[address]; disks[address].SetAside != "" && !discarded {
				text = client.Joined(text, fmt.Sprintf("%s on %s was set aside, because it may hold newer writes", address, h.Name))
			}
		}
	}
	return text
}

// ObserveDisks tells the planner where a VM may start, and how much space a further copy needs.
func ObserveDisks(s *registry.Snapshot, v registry.VM, want *cluster.VM, in *cluster.Instance) {
	disks := v.Spec.ReplicatedDisks()
	if len(disks) == 0 {
		return
	}
	in.Arriving = ArrivalOf(s, v) != nil
	in.Replicated, in.Disks, in.Stored = true, CurrentHosts(s, v), map[string]int64{}
	for _, h := range s.Nodes {
		used := Bounded(s.Storage[h.Name].VMs[v.Name].Used(disks))
		in.Stored[h.Name] = used
		if slices.Contains(in.Disks, h.Name) {
			want.Space = max(want.Space, used)
		}
	}
}

// Bounded converts a reported size to the planner's range.
func Bounded(bytes uint64) int64 { return int64(min(bytes, cluster.MaxSpace)) }

// CheckNotInUse refuses a replicated disk that is being attached, or that a running copy has open, whatever the VM's definition says.
func CheckNotInUse(s *registry.Snapshot, disk string) error {
	for _, v := range s.VMs {
		if c, pending := v.PendingChange(); pending && volume.Parse(c.Disk).Address() == disk {
			return api.Refuse("%s is being changed (%v): try again when tandem status no longer shows that", v.Name, c)
		}
		for _, h := range s.Nodes {
			if s.Storage[h.Name].VMs[v.Name].Disks[disk].Open && s.Copies[v.Name][h.Name].Alive && !v.Deleted {
				return api.Refuse("the copy of %s on %s has %s open: stop that VM first", v.Name, h.Name, disk)
			}
		}
	}
	return nil
}
