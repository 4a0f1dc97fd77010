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
	VMs        []client.VMInfo
	Conditions client.Conditions // of the cluster
	Noted      condition.Memory
	oldest     client.Release
	Facts      map[string]Facts            // by VM
	Components []client.Component          // nodes, stores and switches
	subjects   map[string]client.Component // see outageSubjects
	tested     []client.Component          // of the kinds that VMs list only while they fail
	links      []client.Component          // all, also those that components leaves out
	Space      map[string]registry.Space   // by live host
	StoreSpace map[string]registry.Space   // by address
	Targets    map[string]Target
	reports    map[string]*registry.Report // by live host; nil for a daemon of an older version
}

// View makes a view of the survey's records and the VMs that it has described. The view shares no map with the
// records, which a controller may go on to modify.
func (y Survey) View(vms []client.VMInfo, voters []string) *View {
	s := y.snapshot
	v := &View{Revision: s.Revision, Made: y.now, Nodes: slices.Clone(s.Nodes), VMs: vms, Facts: map[string]Facts{},
		Components: y.Components(vms), Targets: TargetsOf(s.VMs), reports: map[string]*registry.Report{}}
	v.Space, v.StoreSpace = spaceOf(s)
	v.Conditions, v.Noted = y.clusterConditions(v, voters), s.Noted
	v.oldest, _ = s.OldestRelease()
	v.links, _ = y.links()
	for _, i := range vms {
		v.Facts[i.Name] = FactsOf(s, i.VM, voters)
		v.tested = append(v.tested, y.tested(&i, v.Facts[i.Name].proof)...)
	}
	for host, a := range s.Alive {
		v.reports[host] = a.Health
	}
	v.subjects = v.outageSubjects()
	return v
}

// tested lists the service, taps and addresses of a VM that should run: up with a fresh proof, and otherwise unknown. An outage ends only with the first.
func (y Survey) tested(i *client.VMInfo, proof registry.Proof) (list []client.Component) {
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
	t := y.findingsOf(i.VM, cmp.Or(i.Primary, &client.CopyInfo{}).Node, proof)
	for _, a := range proof.Addresses {
		add(client.KindAddress, a.IP.String(), t.primary.find(client.TestUnique, a.Segment()).Passes())
	}
	for _, h := range y.nodes {
		o := t.host(h.Name)
		for _, in := range t.segments {
			if c := t.tap(o, in.Card); o.rehearses || i.FT && !i.IsPaired() && !h.Witness {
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
			if c.Kind != client.KindDisk && !client.LeadsToLAN(c.Kind) && c.Kind != client.KindDrive && !listedWhileFailed(c.Kind) {
				continue
			}
			switch {
			case listedWhileFailed(c.Kind):
			case c.Cause != "":
				c.State = client.Unknown // the outage is that of the cause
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
