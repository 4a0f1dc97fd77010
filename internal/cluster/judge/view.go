// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// View is the health of the cluster at one revision of etcd. It is never modified.
type View struct {
	Revision   int64
	Made       time.Time
	Nodes      []client.Node
	VMs        []registry.VMInfo
	Conditions client.Conditions // of the cluster
	Noted      condition.Memory
	Facts      map[string]Facts            // by VM
	Components []client.Component          // nodes, stores and switches
	positions  map[string]int              // in VMs, by name
	subjects   map[string]client.Component // see outageSubjects
	tested     []client.Component          // the services, taps and addresses, which VMs list only while they fail
	links      []client.Component          // all links, including those that Components leaves out
	Space      map[string]registry.Space   // by live host
	StoreSpace map[string]registry.Space   // by address
	Targets    map[string]Target
	reports    map[string]*registry.Report // by live host
}

// View makes a view of the survey's records and the VMs that it has described. The view shares no map with the
// records, which a controller may go on to modify.
func (sv Survey) View(vms []registry.VMInfo, voters []string) *View {
	s := sv.snapshot
	v := &View{Revision: s.Revision, Made: sv.now, Nodes: slices.Clone(s.Nodes), VMs: vms, Facts: map[string]Facts{},
		Components: sv.Components(vms), Targets: TargetsOf(s.VMs), reports: map[string]*registry.Report{}}
	v.Space, v.StoreSpace = spaceOf(s)
	v.Conditions, v.Noted = sv.clusterConditions(v, voters), s.Noted
	v.links, _ = sv.links()
	v.positions = make(map[string]int, len(vms))
	for at, i := range vms {
		v.positions[i.Name] = at
		v.Facts[i.Name] = FactsOf(s, i.VM, voters)
		v.tested = append(v.tested, sv.tested(&i, v.Facts[i.Name].proof)...)
	}
	for host, a := range s.Alive {
		v.reports[host] = a.Health
	}
	v.subjects = v.outageSubjects()
	return v
}

// VM returns a VM by name.
func (v *View) VM(name string) (registry.VMInfo, bool) {
	if at, exists := v.positions[name]; exists {
		return v.VMs[at], true
	}
	return registry.VMInfo{}, false
}

// tested lists the service, the taps and the addresses of a VM that should run. Each is up if its test passes now, and otherwise
// unknown. An outage ends only when its component is up.
func (sv Survey) tested(i *registry.VMInfo, proof registry.Proof) (list []client.Component) {
	if !i.Power || i.Off() {
		return nil
	}
	add := func(kind, name string, up bool) {
		c := client.Component{Kind: kind, Name: name, State: client.Unknown}
		if up {
			c.State = client.Up
		}
		list = append(list, c)
	}
	if !i.GuestAnswers.Accepted && i.GuestAnswers.Doubt != client.DoubtUnasked {
		add(client.KindService, i.Name, i.GuestAnswers.Verdict == client.Yes)
	}
	ev := sv.evidenceOf(i.VM, cmp.Or(i.Primary, &client.CopyInfo{}).Node, proof)
	for _, a := range proof.Addresses {
		add(client.KindAddress, a.IP.String(), ev.primary.find(client.TestUnique, a.Segment()).Passes())
	}
	for _, h := range sv.nodes {
		o := ev.host(h.Name)
		for _, in := range ev.segments {
			mayGetBackup := i.FT && !i.Paired && !h.Witness
			if c := ev.tap(o, in.Card); o.rehearses || mayGetBackup {
				add(c.Kind, c.Name, o.rehearses && c.State == client.Up)
			}
		}
	}
	return list
}

// outageSubjects returns all components whose failure is an outage, by subject.
func (v *View) outageSubjects() map[string]client.Component {
	all := map[string]client.Component{}
	for _, list := range [][]client.Component{v.Components, v.links, v.tested} {
		for at := range list {
			all[list[at].Subject()] = list[at]
		}
	}
	for host, report := range v.reports { // VMs list a drive only while it is down
		if report != nil && slices.ContainsFunc(report.Checks, func(c registry.Check) bool { return c.Subject == client.KindDrive && c.Trouble == "" }) {
			c := client.Component{Kind: client.KindDrive, Name: "on " + host, State: client.Up}
			all[c.Subject()] = c
		}
	}
	for _, i := range v.VMs {
		for _, c := range i.Health {
			isStorage := c.Kind == client.KindDisk || c.Kind == client.KindDrive
			if !isStorage && !client.LeadsToLAN(c.Kind) && !listedWhileFailed(c.Kind) {
				continue
			}
			switch {
			case listedWhileFailed(c.Kind):
			case c.Cause != "":
				c.State = client.Unknown // only the cause has an outage
			case c.State == client.Degraded:
				c.State = client.Up // a replicated disk that has one current copy works
			}
			all[c.Subject()] = c
		}
	}
	return all
}

func listedWhileFailed(kind string) bool {
	return kind == client.KindTap || kind == client.KindService || kind == client.KindAddress
}
