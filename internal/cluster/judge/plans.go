// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
)

// startTime is how long a VM may take to get its first copy after it was told to start.
const startTime = time.Minute

// Plans are what operators are doing on purpose. A plan suppresses the notifications of the troubles that follow from it.
type Plans struct {
	Self     string   // the machine that would send the notification
	Stopping []string // the VMs that have just been asked to shut down or reset, or whose guests have just rebooted

	Changing []string // the VMs that have just been asked for a change that needs a new backup
	view     *View
	shutdown *registry.Shutdown
	machines map[string]notify.Suppression // by the subjects of machines and of their links
	now      time.Time
}

// Plans finds the planned reboots and evacuations. shutdown is the shutdown of the whole cluster, or nil. The view may be nil.
func (v *View) Plans(shutdown *registry.Shutdown, now time.Time) Plans {
	if v == nil {
		v = &View{}
	}
	p := Plans{view: v, shutdown: shutdown, machines: map[string]notify.Suppression{}, now: now}
	for _, h := range v.Nodes {
		kind := client.KindHost
		if h.Witness {
			kind = client.KindWitness
		}
		p.machines[client.Subject(kind, h.Name)] = p.ofMachine(h)
	}
	eachPair(v.Nodes, func(a, b client.Node) {
		for _, network := range []int{paths.First, paths.Second} {
			if a.IsRebooting(now) || b.IsRebooting(now) || shutdown != nil { // an evacuated host is up, and its links should work
				p.machines[client.Subject(client.KindLink, LinkName(a.Name, b.Name, network))] = notify.Expected
			}
		}
	})
	return p
}

func (p Plans) ofMachine(h client.Node) notify.Suppression {
	switch {
	case h.IsRebooting(p.now):
		return notify.Announced
	case h.Evacuation != "" || p.shutdown != nil:
		return notify.Expected
	}
	return notify.Lingering // after a power cut, one server boots faster than the other
}

// ofComponent suppresses the outages of machines and their links, and of a store or switch on such a machine while no VM needs it.
func (p Plans) ofComponent(c client.Component) notify.Suppression {
	needed := func(i registry.VMInfo) bool { return !i.Off() && affectedBy(&i, c.Subject()) }
	if c.Machine != "" && !slices.ContainsFunc(p.view.VMs, needed) {
		return p.ofMachine(nodeNamed(p.view.Nodes, c.Machine))
	}
	return p.machines[c.Subject()]
}

// IsGoingDown reports whether a machine has been told that it is about to be switched off.
func (p Plans) IsGoingDown(name string) bool {
	h := nodeNamed(p.view.Nodes, name)
	clusterShutsDown := p.shutdown != nil && !p.shutdown.Starting
	return clusterShutsDown || h.Leaving() && h.IsRebooting(p.now)
}

// OfQuorum suppresses the loss of etcd's quorum if all the machines that are missing are expected to be.
func (p Plans) OfQuorum(components []client.Component) notify.Suppression {
	var suppressions []notify.Suppression
	for _, c := range components {
		if c.State == client.Down && (c.Kind == client.KindHost || c.Kind == client.KindWitness) {
			suppressions = append(suppressions, p.ofComponent(c))
		}
	}
	if len(suppressions) == 0 || slices.Min(suppressions) < notify.Expected {
		return notify.NotSuppressed
	}
	return slices.Min(suppressions)
}

// ofDown suppresses the troubles of a VM that is down because it is being filled, started, stopped or rebooted.
func (p Plans) ofDown(i *registry.VMInfo) notify.Suppression {
	filling := i.Filling != nil && i.Filling.Over == ""
	justStarted := i.Failures == 0 && p.now.Sub(time.Unix(i.Told, 0)).Abs() < startTime
	lacksComponent := slices.ContainsFunc(i.Health, func(c client.Component) bool { return c.State == client.Down })
	starting := isNotRunning(i) && justStarted && !lacksComponent
	switch {
	case filling, starting, slices.Contains(p.Stopping, i.Name), p.waitsForReboot(i):
		return notify.Announced
	case p.shutdown != nil && slices.ContainsFunc(p.shutdown.VMs, func(e registry.ShutDownVM) bool { return e.Name == i.Name && e.Asked == i.Asked }):
		return notify.Expected
	}
	return notify.NotSuppressed
}

// waitsForReboot reports whether a VM could not leave a host that reboots, and so is being shut down or has been.
func (p Plans) waitsForReboot(i *registry.VMInfo) bool {
	if i.Primary != nil {
		h := nodeNamed(p.view.Nodes, i.Primary.Node)
		return h.IsRebooting(p.now) && (h.Leaving() || isNotRunning(i))
	}
	return slices.ContainsFunc(i.DiskCopies, func(c client.DiskCopy) bool {
		return c.State == client.DiskCurrent && nodeNamed(p.view.Nodes, c.Host).IsRebooting(p.now)
	})
}

// comesWithReboot reports whether a condition is to be expected while a guest's agent and services are not there yet.
func comesWithReboot(c client.Condition) bool {
	m := condition.Of(c.Kind)
	return m.Is(condition.InGuest) && !m.Is(condition.Outside)
}

// MayBePlanned reports whether Stopping or Changing could explain that a VM lacks protection.
func MayBePlanned(i *registry.VMInfo) bool {
	return IsStarting(i) || slices.ContainsFunc(i.Conditions.Unmuted().Where(condition.Withholds), comesWithReboot)
}

// ofUnprotected suppresses the troubles of a VM that lacks only a backup or a vote, and has no fault that could be the reason.
func (p Plans) ofUnprotected(i *registry.VMInfo) notify.Suppression {
	faulty := func(c client.Component) bool {
		if c.State != client.Down || c.Cause != "" {
			return false
		}
		suppressed := p.ofComponent(c) >= notify.Expected || c.Kind == client.KindService && p.ofDown(i) != notify.NotSuppressed
		return !suppressed
	}
	rebooting := slices.Contains(p.Stopping, i.Name)
	others := i.Conditions.Where(func(c client.Condition) bool { return condition.Withholds(c) && (!rebooting || !comesWithReboot(c)) })
	isLastingDoubt := func(c client.Condition) bool { return condition.Of(c.Kind).Doubt.Lasting() }
	if slices.ContainsFunc(i.Health, faulty) || slices.ContainsFunc(others, isLastingDoubt) {
		return notify.NotSuppressed
	}
	suppression := notify.NotSuppressed
	if IsStarting(i) || len(others) == 0 || condition.StatusOf(others) == condition.StatusStarting {
		suppression = notify.Lingering
		moves := i.Move != nil && p.now.Sub(time.Unix(i.Move.Since, 0)).Abs() < client.RebootTime
		asked := rebooting || slices.Contains(p.Changing, i.Name) // a guest that boots another kernel needs a new backup
		if moves || asked || i.Conditions.Has(condition.GuestStarting, condition.GuestNew) {
			suppression = notify.Expected
		}
	}
	hasOtherServer := slices.ContainsFunc(p.view.Nodes, func(h client.Node) bool {
		runsPrimary := i.Primary != nil && i.Primary.Node == h.Name
		return !h.Witness && !runsPrimary && p.ofMachine(h) < notify.Expected
	})
	lacksVote := condition.StatusOf(i.Conditions) == condition.StatusNoArbiter
	for _, h := range p.view.Nodes {
		explainsMissingBackup := !h.Witness && (!hasOtherServer || h.IsRebooting(p.now))
		if e := p.ofMachine(h); e >= notify.Expected && (lacksVote || explainsMissingBackup) {
			suppression = max(suppression, e)
		}
	}
	return suppression
}
