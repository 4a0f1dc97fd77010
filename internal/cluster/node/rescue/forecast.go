// SPDX-License-Identifier: Apache-2.0

package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/world"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/store/wire"
)

// forecast says what becomes of each VM that should run, if some machines are off. Without a quorum, s may be old.
func (r *Rescuer) forecast(ctx context.Context, s *registry.Snapshot, off []string, quorum bool) []client.Forecast {
	list, outdated := []client.Forecast{}, r.outdatedCopies(ctx, s)
	for _, v := range s.VMs {
		o := r.forecastOf(s, v, off, quorum, slices.Contains(outdated, v.Name) || !quorum && specs.MayFork(v.Spec) && r.isOutlived(v.Name))
		unaffected := quorum && o.Fate == client.FateRuns
		if o.Fate != "" && !unaffected {
			list = append(list, o)
		}
	}
	return list
}

// askTime is how long a store may take to say whether a copy is outdated. The copy asks again before it takes over.
const askTime = 3 * time.Second

// outdatedCopies lists the VMs whose shared disks were opened after the epoch of their waiting copy on this host.
func (r *Rescuer) outdatedCopies(ctx context.Context, s *registry.Snapshot) (vms []string) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, p := range r.Table.Replicas() {
		v, _ := s.VM(p.VM)
		for _, d := range v.Spec.Disks {
			vol, user := volume.Of(d.Address()), wire.User{Realm: s.Identity.ID, VM: v.Name, Many: vmspec.SharesDisk(d)}
			if vol == nil || serves(p) || p.Status.Epoch == 0 {
				continue
			}
			asking.Go(func() {
				if errors.Is(vol.CheckEpoch(ctx, user, event.Epoch(p.Status.Epoch)), world.ErrOutdated) {
					mu.Lock()
					defer mu.Unlock()
					vms = append(vms, v.Name)
				}
			})
		}
	}
	asking.Wait()
	return vms
}

// shouldRun reports whether an operator expects a VM to serve.
func shouldRun(s *registry.Snapshot, v client.VM) bool {
	in := observe.InstanceOf(s, v)
	isOff := in.Primary.State == cluster.PoweredOff && in.Revision >= cluster.Revision(v.Asked)
	return v.Power && !v.Deleted && !isOff
}

// serves reports whether a copy is a primary whose outputs are released.
func serves(p processes.Replica) bool {
	return p.Status.Role == observe.RolePrimary && p.Status.State != control.Claiming
}

// hearsPrimary reports whether a backup still hears its primary.
func hearsPrimary(p processes.Replica) bool { return p.Status.State == control.Replaying }

// forecastOf says what becomes of one VM. The Fate is empty for a VM that should not run. outdated says that the VM's copy on this
// host is older than a shared disk, or that its primary has probably gone on without it.
func (r *Rescuer) forecastOf(s *registry.Snapshot, v client.VM, off []string, quorum, outdated bool) client.Forecast {
	self, cl := r.Records.Self(), s.Claims[v.Name]
	forecast := func(fate client.Fate, host, format string, args ...any) client.Forecast {
		return client.Forecast{VM: v.Name, Fate: fate, Host: host, Text: fmt.Sprintf(format, args...)}
	}
	left := r.serversLeft(s, off, quorum)
	isWitness := func(name string) bool { h, _ := s.Node(name); return h.Witness }
	lost := cmp.Or(strings.Join(slices.DeleteFunc(slices.Clone(off), isWitness), " or "), "another server")
	p, here := r.Table.ReplicaOf(v.Name)
	switch host, isPrimary := liveCopy(s, v, left, self); {
	case here && serves(p):
		return forecast(client.FateRuns, self, "keeps running on %s", self)
	case quorum && isPrimary:
		return forecast(client.FateRuns, host, "keeps running on %s", host)
	case !shouldRun(s, v):
		return client.Forecast{}
	case here && p.Status.State != control.Receiving && !r.IsLeftBehind(v.Name) && !outdated, quorum && host != "" && !outdated:
		if here {
			host = self
		}
		if quorum && !cl.Reserved || cl.Reserved && cl.Node == host {
			return forecast(client.FateContinues, host, "continues on %s without a reboot, and loses nothing", host)
		}
		if !specs.MayFork(v.Spec) && len(v.Spec.Disks) > 0 {
			return forecast(client.FateContinues, host, "continues on %s without a reboot, unless its disks turn out to have newer writes from %s; it then boots again", host, lost)
		}
		if slices.ContainsFunc(v.Spec.Disks, func(d client.Disk) bool { return volume.Of(d.Address()) != nil && !volume.Of(d.Address()).Forks() }) {
			return forecast(client.FateContinues, host, "continues on %s without a reboot, unless its shared disks turn out to have newer writes from %s; it then stays off", host, lost)
		}
		return forecast(client.FateContinues, host, "continues on %s without a reboot; if %s served clients after the two had lost each other, those writes are lost", host, lost)
	case len(left) == 0:
		return forecast(client.FateWaits, "", "stays off, because no server is left")
	case !specs.MayFork(v.Spec) && here:
		return forecast(client.FateRestarts, preferred(s, left), "boots again from its disks, because its copy on %s lacks what the VM did later on %s", self, lost)
	case !specs.MayFork(v.Spec):
		return forecast(client.FateRestarts, preferred(s, left), "boots again")
	}
	current := among(observe.CurrentHosts(s, v), left)
	mayHaveContinued := cl.Reserved && slices.Contains(off, cl.Node) // the lost server has held the tie-breaker
	if quorum && len(current) > 0 && !mayHaveContinued {
		host := preferred(s, current)
		return forecast(client.FateRestarts, host, "boots again on %s, whose disks are current", host)
	}
	if !quorum {
		s = s.Clone()
		s.Storage[self] = registry.Storage{VMs: map[string]registry.DiskFiles{v.Name: r.Storage.Files(v.Name)}}
	}
	host := observe.BestStaleHost(s, v, left)
	switch files := s.Storage[host].VMs[v.Name]; {
	case host == "":
		return forecast(client.FateWaits, "", "stays off, because no server that is left has its disks: bring %s back, or restore a snapshot", lost)
	case files.Incomplete:
		return forecast(client.FateWaits, host, "stays off, because the copy on %s was still being synchronized and may be damaged: bring %s back, or try 'tandem start %s --from-stale %[1]s'", host, lost, v.Name)
	default:
		return forecast(client.FateStale, host, "can boot from the copy on %s, which may be stale: it was last written at %s, and it lacks whatever the VM wrote later on %s",
			host, observe.WrittenAt(files.Written), lost)
	}
}

// serversLeft lists the servers that are up and not in off. Without a quorum, only this server is known to be up.
func (r *Rescuer) serversLeft(s *registry.Snapshot, off []string, quorum bool) (left []string) {
	for _, h := range s.Nodes {
		_, up := s.Alive[h.Name]
		isKnownUp := h.Name == r.Records.Self() || up && quorum
		if isKnownUp && !h.Witness && !slices.Contains(off, h.Name) {
			left = append(left, h.Name)
		}
	}
	return left
}

// liveCopy returns another server that has a VM's primary, or else a backup that could take over.
func liveCopy(s *registry.Snapshot, v client.VM, left []string, self string) (host string, isPrimary bool) {
	for _, name := range left {
		switch c := s.Copies[v.Name][name]; {
		case !c.Alive || name == self:
		case c.Token == s.Claims[v.Name].Owner:
			return name, true
		case c.State != control.Receiving:
			host = name
		}
	}
	return host, false
}

// preferred returns one of some servers, if possible one that is not in maintenance.
func preferred(s *registry.Snapshot, servers []string) string {
	return servers[max(0, slices.IndexFunc(servers, func(name string) bool { h, _ := s.Node(name); return !isInMaintenance(h) }))]
}

func among(list, allowed []string) []string {
	return slices.DeleteFunc(list, func(name string) bool { return !slices.Contains(allowed, name) })
}
