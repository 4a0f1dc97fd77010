// SPDX-License-Identifier: Apache-2.0

// Package observe answers questions about the cluster's records, such as which copies of a VM run and which hosts have its
// disks. It has no state, so all hosts come to the same answers.
package observe

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/image"
	"tandem/internal/machine/event"
)

// Roles of processes.
const (
	RolePrimary = "primary"
	RoleBackup  = "backup"
)

// GuestOf returns a guest's address as its primary's host knows it, or else as another host last knew it.
func GuestOf(s *registry.Snapshot, vm, host string) string {
	return cmp.Or(s.Copies[vm][s.Claims[vm].Node].Guest, s.Copies[vm][host].Guest)
}

// WithoutOldFailures returns a State without the failures from before the operator's last change of the VM.
func WithoutOldFailures(st registry.State, v registry.VM) registry.State {
	if st.FailedAt <= v.Told {
		st.Failures = 0
	}
	return st
}

// HostSeen says since when a host has been up or down, by this host's clock.
type HostSeen struct {
	Up    bool
	Since time.Time
}

// Ticks converts a time to the planner's unit, which is seconds.
func Ticks(t time.Time) cluster.Tick { return cluster.Tick(t.Unix()) }

func TimeOf(t cluster.Tick) time.Time { return time.Unix(int64(t), 0) }

// HostOf converts the records of a server for the planner.
func HostOf(s *registry.Snapshot, h client.Node, seen HostSeen) cluster.Host {
	out := cluster.Host{Name: h.Name, Domain: h.Domain, Labels: h.Labels, Cordoned: h.Cordoned, State: cluster.Down, Since: Ticks(seen.Since)}
	switch {
	case h.Evacuation == ForceEvacuate, h.Leaving():
		out.Evacuation = cluster.Force
	case h.Evacuation == Evacuate:
		out.Evacuation = cluster.Evacuate
	}
	if st, keeps := s.Storage[h.Name]; keeps {
		out.Space, out.Features = Bounded(st.Free), []cluster.Feature{{Kind: cluster.KeepsDisks}}
	}
	a, up := s.Alive[h.Name]
	if !up {
		out.Dead = h.Dead != ""
		return out
	}
	out.State, out.CPUs, out.Memory, out.Free = cluster.Up, a.CPUs, a.Memory, a.Free
	out.Unsupported = !registry.RunningRelease(h, a).Supported()
	for _, arch := range a.Guests {
		out.Features = append(out.Features, cluster.Feature{Kind: cluster.Translates, Name: arch})
	}
	if _, ok := kvmOf(a); ok {
		out.Features = append(out.Features, cluster.Feature{Kind: cluster.KVM})
	}
	for _, v := range a.Versions {
		out.Versions = append(out.Versions, cluster.Version(v))
	}
	return out
}

// Values of Node.Evacuation and Spec.Spread.
const (
	Evacuate      = "evacuate"
	ForceEvacuate = "force"
	spreadRequire = "require"
)

// WithAVX512 is appended to the architecture of guests that have AVX-512.
const WithAVX512 = " with AVX-512"

// Lacks names the labels and the features that a VM needs and a server lacks.
func Lacks(s *registry.Snapshot, v registry.VM, h client.Node) (list []string) {
	want, has := DesiredOf(v), HostOf(s, h, HostSeen{})
	for _, label := range want.Labels {
		if !slices.Contains(has.Labels, label) {
			list = append(list, h.Name+" lacks "+strconv.Quote(label))
		}
	}
	for _, f := range want.Needs {
		switch {
		case slices.Contains(has.Features, f):
		case f.Kind == cluster.KeepsDisks:
			list = append(list, h.Name+" has not reported its drive for replicated disks yet")
		case f.Kind == cluster.Translates:
			list = append(list, h.Name+" can't run guests for "+f.Name)
		case f.Kind == cluster.KVM:
			list = append(list, h.Name+" has no KVM, and tandem doctor there says why")
		}
	}
	return list
}

// WhyNoHost names what the servers that are up lack for a VM.
func WhyNoHost(s *registry.Snapshot, v registry.VM) string {
	var list []string
	for _, h := range s.Nodes {
		if s.IsAlive(h.Name) {
			list = slices.Concat(list, Lacks(s, v, h), lacksForCPUModel(s, v, h.Name))
		}
	}
	return strings.Join(list, "; ")
}

// DesiredOf converts a VM's record for the planner.
func DesiredOf(v registry.VM) cluster.VM {
	out := cluster.VM{Name: v.Name, Revision: cluster.Revision(v.Revision), Asked: cluster.Revision(v.Asked),
		Size: cluster.Size{CPUs: v.Spec.CPUs, Memory: v.Spec.Memory}, Power: v.Power, Deleted: v.Deleted, FT: v.FT,
		Groups: v.Spec.Groups, Labels: v.Spec.Labels, Host: v.Spec.Host, Backups: min(max(v.Spec.Backups, 0), cluster.MaxBackups)}
	arch := v.Spec.Arch
	if v.Spec.AVX512 { // only PCs have it
		arch = string(image.AMD64) + WithAVX512
	}
	if v.Spec.Engine == vmspec.EngineKVM {
		out.Needs = append(out.Needs, cluster.Feature{Kind: cluster.KVM})
	} else if arch != "" { // RISC-V guests run anywhere
		out.Needs = append(out.Needs, cluster.Feature{Kind: cluster.Translates, Name: arch})
	}
	if len(v.Spec.ReplicatedDisks()) > 0 {
		out.Needs = append(out.Needs, cluster.Feature{Kind: cluster.KeepsDisks})
	}
	if m := v.Move; m != nil && !m.Ended() {
		out.Move, out.To, out.From = Roles[m.Role], m.To, m.From
	}
	if v.Spec.Spread == spreadRequire {
		out.Spread = cluster.Require
	}
	return out
}

// InstanceOf combines the records of a VM for the planner. The claim decides which host's report counts.
func InstanceOf(s *registry.Snapshot, v registry.VM) cluster.Instance {
	cl := s.Claims[v.Name]
	in := cluster.Instance{VM: v.Name, Epoch: event.Epoch(cl.Epoch), New: IsNew(s, v.Name)}
	st, begun := s.States[v.Name]
	if !begun { // the claim is of a VM that had the same name
		return in
	}
	st = WithoutOldFailures(st, v)
	in.Owner, in.Revision, in.Version = cl.Node, cluster.Revision(st.Revision), cluster.Version(st.Version)
	if st.Epoch > cl.Epoch && s.Alive[st.StartedOn].Boot != st.StartedIn {
		in.Revision = 0 // The daemon died in the middle of the start, so the order to start still stands.
	}
	in.Size = cluster.Size{CPUs: st.CPUs, Memory: st.Memory}
	in.Failures, in.FailedAt, in.FailedOn = st.Failures, cluster.Tick(st.FailedAt), st.FailedOn
	in.Fence = true // what a replica opens in an epoch can be fenced, or it refuses (host/site)
	copies := s.Copies[v.Name]
	if cl.Epoch > 0 {
		in.Primary = cluster.Copy{Host: cl.Node, State: primaryState(cl, copies[cl.Node])}
		observeBackups(s, v.Name, &in)
	}
	for _, node := range slices.Sorted(maps.Keys(copies)) {
		c := copies[node]
		switch begins := c.Role == RolePrimary && c.Epoch == cl.Epoch+1; {
		case !c.Alive || c.Token == cl.Owner:
		case begins && (in.Primary.State == cluster.NoCopy || in.Primary.State == cluster.PoweredOff):
			in.Primary = cluster.Copy{Host: node, State: cluster.Starting}
		case begins:
			in.Next = cluster.Copy{Host: node, State: cluster.Starting}
		case in.Backup.State == cluster.NoCopy && c.Epoch <= cl.Epoch && node != cl.Node:
			in.Backup = cluster.Copy{Host: node, State: cluster.Lost} // the primary before this one, silent
		}
	}
	return in
}

// primaryState is the state of the copy that owns the epoch.
func primaryState(cl registry.Claim, c registry.Copy) cluster.CopyState {
	switch {
	case c.Token != cl.Owner && c.Token != "" && !c.Alive:
		return cluster.Dead // another one was started there since, in vain
	case c.Token != cl.Owner:
		return cluster.Starting // its node will report in a moment
	case !c.Alive && c.End == control.EndOff:
		return cluster.PoweredOff
	case !c.Alive:
		return cluster.Dead
	case c.State == control.Solo || c.State == control.Syncing || c.State == control.Protected || c.State == control.Claiming || c.State == control.Live:
		return cluster.Running
	}
	return cluster.Starting
}

var Roles = map[string]cluster.Role{RolePrimary: cluster.PrimaryRole, RoleBackup: cluster.BackupRole}

func ScheduleOf(r registry.Schedule) client.Schedule {
	return client.Schedule{Every: r.Every, Keep: r.Keep, Next: r.Next, Taken: r.Taken, Trouble: r.Trouble}
}

// IsOn reports whether a VM should run. One that has powered off by itself should not.
func IsOn(s *registry.Snapshot, v registry.VM) bool {
	in := InstanceOf(s, v)
	return v.Power && (in.Primary.State != cluster.PoweredOff || cluster.Revision(v.Asked) > in.Revision)
}

// HasEnded reports whether no copy of a VM can continue, as far as is known. A host's report of its backup no longer counts
// once that host has tried to take the next epoch itself. Nor does that of a silent host whose copy the last primary had left behind,
// or had never reached. An order for a backup that was given up does not count if its host answers, and runs no copy.
func HasEnded(s *registry.Snapshot, v registry.VM, host, token string) bool {
	in, is := InstanceOf(s, v), s.Copies[v.Name][host]
	tried := is.Token == token && is.Epoch == s.Claims[v.Name].Epoch+1
	_, ownerHeard := s.Alive[in.Primary.Host]
	stopped := ownerHeard && in.Primary.State == cluster.PoweredOff
	runs := func(c cluster.Copy) bool {
		_, heard := s.Alive[c.Host]
		leftBehind := stopped && !heard && (c.State == cluster.Lost || c.State == cluster.Cloning)
		neverStarted := heard && c.State == cluster.Lost && !s.Copies[v.Name][c.Host].Alive
		return MayRun(s, c) && !leftBehind && !neverStarted && (!tried || c.Host != host)
	}
	return !MayRun(s, in.Primary) && !slices.ContainsFunc(in.Backups(), runs) && !MayRun(s, in.Next)
}

// MayRun reports whether a copy may still be running. It is not if an operator has confirmed that its host is off.
func MayRun(s *registry.Snapshot, c cluster.Copy) bool {
	h, _ := s.Node(c.Host)
	_, up := s.Alive[c.Host]
	return IsThere(c) && (up || h.Dead == "")
}

// IsThere reports whether a copy has not ended, as far as is known.
func IsThere(c cluster.Copy) bool {
	return c.State != cluster.NoCopy && c.State != cluster.Dead && c.State != cluster.PoweredOff
}

func Evacuated(s *registry.Snapshot, host string) bool {
	h, _ := s.Node(host)
	return h.Evacuation != ""
}

// Staying leaves out the hosts that are witnesses or are being evacuated.
func Staying(s *registry.Snapshot, hosts []client.Node) []client.Node {
	return slices.DeleteFunc(slices.Clone(hosts), func(h client.Node) bool { return h.Witness || Evacuated(s, h.Name) })
}

// Doing is an action in progress that does not show in any copy yet.
type Doing struct {
	Kind  cluster.Kind
	Until time.Time
}

// IsEvacuating reports whether the task that follows a host's evacuation is still running.
func IsEvacuating(s *registry.Snapshot, host string) bool {
	_, runs := s.FindTask(func(t registry.Task) bool {
		var work struct{ Host string }
		return t.Kind == client.TaskEvacuate && json.Unmarshal(t.Work, &work) == nil && work.Host == host
	})
	return runs
}
