// SPDX-License-Identifier: Apache-2.0

package node

import (
	"maps"
	"slices"
	"time"

	"tandem/cluster"
	"tandem/host/control"
	"tandem/image"
	"tandem/machine/event"
	"tandem/registry"
)

// hostSeen is since when a host has been as it is, by our own clock.
type hostSeen struct {
	up    bool
	since time.Time
}

// seeHosts notes which hosts are heard.
func (n *Node) seeHosts(s *registry.Snapshot, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range s.Nodes {
		_, up := s.Alive[h.Name]
		if was, known := n.seen[h.Name]; !known || was.up != up {
			n.seen[h.Name] = hostSeen{up, now}
			if known {
				n.opt.Log.Info("a host's state changed", "host", h.Name, "heard", up)
			}
		}
	}
}

// ticks counts seconds, alike on all hosts whose clocks are right.
func ticks(t time.Time) cluster.Tick  { return cluster.Tick(t.Unix()) }
func timeOf(t cluster.Tick) time.Time { return time.Unix(int64(t), 0) }

// plan says what there is to do, and what is the matter, at a look. What is under way
// here without showing in a copy is the loop's own knowledge.
func (n *Node) plan(s *registry.Snapshot, now time.Time, under map[string]doing) (cluster.Decision, cluster.Observed, error) {
	desired, observed := n.observe(s, now, under)
	d, err := cluster.Plan(desired, observed)
	return d, observed, err
}

// observe makes what Plan looks at from the records.
func (n *Node) observe(s *registry.Snapshot, now time.Time, under map[string]doing) (d cluster.Desired, o cluster.Observed) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d.Policy, o.Now = cluster.DefaultPolicy(), ticks(now)
	for _, h := range s.Nodes {
		if !h.Witness {
			host := hostOf(h, s.Alive, n.seen[h.Name])
			if st, keeps := s.Storage[h.Name]; keeps {
				host.Space, host.Labels = bounded(st.Free), append(slices.Clone(host.Labels), replicatedLabel)
			}
			o.Hosts = append(o.Hosts, host)
		}
	}
	y := surveyOf(s, now)
	for _, v := range s.VMs {
		vm := desiredOf(v)
		if _, host := s.Resume(v); host != "" {
			vm.Host = host
		}
		in := instanceOf(s, v)
		observeDisks(s, v, &vm, &in)
		y.observeFitness(v, &in)
		observeCopies(s.Copies[v.Name], &in)
		d.VMs = append(d.VMs, vm)
		in.Arbiter, in.Endangered = n.votes.enough(), n.votes.endangered(in)
		in.Fence = in.Fence && n.votes.fences(in)
		if x, is := under[v.Name]; is && x.until.After(now) && in.Primary.State != cluster.Dead && in.Primary.State != cluster.PoweredOff {
			in.Doing = x.kind
		}
		if in.Epoch > 0 || in.Primary.State != cluster.NoCopy || in.Failures > 0 || in.Replicated || len(in.Unfit) > 0 {
			o.VMs = append(o.VMs, in)
		}
	}
	avoidLackingHosts(s, d.VMs, o.Hosts)
	return d, o
}

func hostOf(h registry.Node, alive map[string]registry.Alive, seen hostSeen) cluster.Host {
	out := cluster.Host{Name: h.Name, Domain: h.Domain, Labels: h.Labels, Cordoned: h.Cordoned, State: cluster.Down, Since: ticks(seen.since)}
	switch h.Evacuation {
	case evacuate:
		out.Evacuation = cluster.Evacuate
	case forceEvacuate:
		out.Evacuation = cluster.Force
	}
	a, up := alive[h.Name]
	if !up {
		out.Dead = h.Dead != ""
		return out
	}
	out.State, out.CPUs, out.Memory, out.Free = cluster.Up, a.CPUs, a.Memory, a.Free
	out.Labels = slices.Concat(h.Labels, firmwareLabels(a.Versions))
	for _, arch := range a.Guests {
		out.Labels = append(out.Labels, guestLabel(arch))
	}
	for _, v := range a.Versions {
		out.Versions = append(out.Versions, cluster.Version(v))
	}
	return out
}

// Values of Node.Evacuation and Spec.Spread.
const (
	evacuate      = "evacuate"
	forceEvacuate = "force"
	spreadRequire = "require"
)

// WithAVX512 is behind the architecture of guests that have that.
const WithAVX512 = " with AVX-512"

// guestLabel is one that hosts have by themselves: they translate such guests. Those for
// riscv64 run anywhere, as they always have.
func guestLabel(arch string) string { return "guests for " + arch }

func desiredOf(v registry.VM) cluster.VM {
	out := cluster.VM{Name: v.Name, Revision: cluster.Revision(v.Revision), Asked: cluster.Revision(v.Asked),
		Size: cluster.Size{CPUs: v.Spec.CPUs, Memory: v.Spec.Memory}, Power: v.Power, Deleted: v.Deleted, FT: v.FT,
		Groups: v.Spec.Groups, Labels: v.Spec.Labels, Host: v.Spec.Host, Backups: min(max(v.Spec.Backups, 0), cluster.MaxBackups)}
	arch := v.Spec.Arch
	if v.Spec.AVX512 { // only PCs have it
		arch = string(image.AMD64) + WithAVX512
	}
	if arch != "" {
		out.Labels = append(slices.Clone(out.Labels), guestLabel(arch))
	}
	if m := v.Move; m != nil && !m.Ended() {
		out.Move, out.To, out.From = roles[m.Role], m.To, m.From
	}
	if v.Spec.Spread == spreadRequire {
		out.Spread = cluster.Require
	}
	return out
}

// instanceOf joins what is known of a VM: its claim says whose word counts.
func instanceOf(s *registry.Snapshot, v registry.VM) cluster.Instance {
	cl := s.Claims[v.Name]
	in := cluster.Instance{VM: v.Name, Epoch: event.Epoch(cl.Epoch)}
	st, begun := s.States[v.Name]
	if !begun { // the claim is of a VM that had the same name
		return in
	}
	st = forgiven(st, v)
	in.Owner, in.Revision, in.Version = cl.Node, cluster.Revision(st.Revision), cluster.Version(st.Version)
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
		switch begins := c.Role == rolePrimary && c.Epoch == cl.Epoch+1; {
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
