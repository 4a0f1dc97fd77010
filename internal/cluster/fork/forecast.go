// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// forecasts says what becomes of each VM that a verdict affects.
func (s Sight) forecasts(off []string, v Verdict) []client.Forecast {
	list := []client.Forecast{}
	s.Quorum = v.Quorum
	for _, vm := range s.Records.VMs {
		if o := s.Forecast(vm, off, v.Actions); o.Fate != "" && (!v.Quorum || o.Fate != client.FateRuns) {
			list = append(list, o)
		}
	}
	return list
}

// remains is what is left of a VM after some actions.
type remains struct {
	servers       []string
	host          string // of its primary, or else of a backup that can take over
	serves        bool   // that is the primary
	forks         bool   // the records may lack what the lost servers have done
	current       []string
	hadCopy, runs bool // on this host; it should run
}

// after applies the actions to a VM, and takes the machines in off away.
func (s Sight) after(v registry.VM, off []string, actions []Action) remains {
	cl := s.Records.Claims[v.Name]
	own, here := s.Copy(v.Name)
	r := remains{servers: s.ServersLeft(off), hadCopy: here, runs: ShouldRun(s.Records, v),
		forks: slices.ContainsFunc(actions, func(a Action) bool { return a.Fork != nil }) || cl.Reserved && slices.Contains(off, cl.Node)}
	for _, name := range r.servers {
		switch c := s.Records.Copies[v.Name][name]; {
		case !c.Alive || name == s.Self.Name || r.serves:
		case c.Token == cl.Owner:
			r.host, r.serves = name, true
		case c.State != control.Receiving && !own.Outdated:
			r.host = name
		}
	}
	survives := here && own.State != control.Receiving && !own.LeftBehind && !own.Outdated && !has(actions, EndBackup, v.Name)
	if own.Serves() || survives && !r.serves {
		r.host, r.serves = s.Self.Name, own.Serves()
	}
	if !r.forks {
		r.current = slices.DeleteFunc(observe.CurrentHosts(s.Records, v), func(name string) bool { return !slices.Contains(r.servers, name) })
	}
	return r
}

// Forecast says what becomes of a VM after some actions, if the machines in off are off. The Fate is empty for a VM that should not
// run. Without a quorum, the records must have this host's own disks.
func (s Sight) Forecast(v registry.VM, off []string, actions []Action) client.Forecast {
	forecast := func(fate client.Fate, host, format string, args ...any) client.Forecast {
		return client.Forecast{VM: v.Name, Fate: fate, Host: host, Text: fmt.Sprintf(format, args...)}
	}
	isWitness := func(name string) bool { h, _ := s.Records.Node(name); return h.Witness }
	lost := cmp.Or(strings.Join(slices.DeleteFunc(slices.Clone(off), isWitness), " or "), "another server")
	r, cl, replicated := s.after(v, off, actions), s.Records.Claims[v.Name], v.Spec.MayFork()
	shares := slices.ContainsFunc(v.Spec.Disks, func(d volume.Disk) bool { return volume.IsShared(d.Volume()) })
	const continues = "continues on %s without a reboot"
	switch {
	case r.serves:
		return forecast(client.FateRuns, r.host, "keeps running on %s", r.host)
	case !r.runs:
		return client.Forecast{}
	case r.host != "" && (!r.forks && !cl.Reserved || cl.Reserved && cl.Node == r.host):
		return forecast(client.FateContinues, r.host, continues+", and loses nothing", r.host)
	case r.host != "" && !replicated && len(v.Spec.Disks) > 0:
		return forecast(client.FateContinues, r.host, continues+", unless its disks turn out to have newer writes from %s; it then boots again", r.host, lost)
	case r.host != "" && shares:
		return forecast(client.FateContinues, r.host, continues+", unless its shared disks turn out to have newer writes from %s; it then stays off", r.host, lost)
	case r.host != "":
		return forecast(client.FateContinues, r.host, continues+"; if %s served clients after the two had lost each other, those writes are lost", r.host, lost)
	case len(r.servers) == 0:
		return forecast(client.FateWaits, "", "stays off, because no server is left")
	case !replicated && r.hadCopy:
		return forecast(client.FateRestarts, s.preferred(r.servers), "boots again from its disks, because its copy on %s lacks what the VM did later on %s", s.Self.Name, lost)
	case !replicated:
		return forecast(client.FateRestarts, s.preferred(r.servers), "boots again")
	case len(r.current) > 0:
		return forecast(client.FateRestarts, s.preferred(r.current), "boots again on %s, whose disks are current", s.preferred(r.current))
	}
	host := observe.BestStaleHost(s.Records, v, r.servers)
	switch files := s.Records.Storage[host].VMs[v.Name]; {
	case host == "":
		return forecast(client.FateWaits, "", "stays off, because no server that is left has its disks: bring %s back, or restore a snapshot", lost)
	case files.Incomplete:
		return forecast(client.FateWaits, host, "stays off, because the copy on %s was still being synchronized and may be damaged: bring %s back, or try 'tandem start %s --from-stale %[1]s'", host, lost, v.Name)
	default:
		return forecast(client.FateStale, host, "can boot from the copy on %s, which may be stale: it was last written at %s, and it lacks whatever the VM wrote later on %s",
			host, observe.WrittenAt(files.Written), lost)
	}
}

// ShouldRun reports whether an operator expects a VM to serve.
func ShouldRun(s *registry.Snapshot, v registry.VM) bool {
	in := observe.InstanceOf(s, v)
	isOff := in.Primary.State == cluster.PoweredOff && in.Revision >= cluster.Revision(v.Asked)
	return v.Power && !v.Deleted && !isOff
}

// ServersLeft lists the servers that are up and not in off. Without a quorum, only this server is known to be up.
func (s Sight) ServersLeft(off []string) (left []string) {
	for _, h := range s.Records.Nodes {
		_, up := s.Records.Alive[h.Name]
		isKnownUp := h.Name == s.Self.Name || up && s.Quorum
		if isKnownUp && !h.Witness && !slices.Contains(off, h.Name) {
			left = append(left, h.Name)
		}
	}
	return left
}

// preferred returns one of some servers, if possible one that is not in maintenance.
func (s Sight) preferred(servers []string) string {
	return servers[max(0, slices.IndexFunc(servers, func(name string) bool { h, _ := s.Records.Node(name); return !IsInMaintenance(h) }))]
}

// IsInMaintenance reports whether an operator keeps VMs away from a server.
func IsInMaintenance(h client.Node) bool { return h.Evacuation != "" || h.Cordoned || h.Leaving() }
