// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
)

// findings are the evidence of one VM that is about its copies and its primary as they are now.
//
// A test that fails has two ends. It counts against a host only if the other end is known to work.
type findings struct {
	Survey
	cards   []site.Card
	primary string // its host

	// By host.
	rehearsed map[string]registry.Evidence
	former    map[string]registry.Evidence // of copies that have ended
	asked     map[string]registry.Evidence // of the guest
}

func (y Survey) findingsOf(v client.VM, primary string) findings {
	t := findings{Survey: y, cards: vmspec.Cards(v.Spec), primary: primary,
		rehearsed: map[string]registry.Evidence{}, former: map[string]registry.Evidence{}, asked: map[string]registry.Evidence{}}
	for host, report := range y.reports {
		e, reported := report.Evidence[v.Name]
		if y.snapshot == nil { // the evidence is this host's own
			t.rehearsed[host], t.asked[host] = e, e
			continue
		}
		switch c := y.snapshot.Copies[v.Name][host]; {
		case c.Alive && c.Rehearses && e.Token == c.Token && !e.Former:
			t.rehearsed[host] = e
		case c.Alive && c.Rehearses:
			t.rehearsed[host] = registry.Evidence{Findings: []registry.Finding{{Test: client.TestArbiter, Result: client.Pending}}}
		case e.Former:
			t.former[host] = e
		}
		switch c := y.snapshot.Copies[v.Name][host]; {
		case reported && e.Owner == y.snapshot.Claims[v.Name].Owner:
			t.asked[host] = e
		case !reported && c.Alive && c.ServiceDown: // all that an older daemon tells
			t.asked[host] = registry.Evidence{Findings: []registry.Finding{{Test: client.TestPort, Result: client.Failed}}}
		}
	}
	return t
}

func hostsOf(all map[string]registry.Evidence) []string { return slices.Sorted(maps.Keys(all)) }

func proven(f registry.Finding) bool { return f.Result == client.Passed && f.Steady }

// faults returns the rehearsals of a host's copy that have failed for a reason on that host.
func (t findings) faults(host string) (list []registry.Finding) {
	for _, f := range t.rehearsed[host].Findings {
		if f.Test == client.TestFrames && t.tapIsBroken(host, f) || f.Test != client.TestFrames && f.Test.IsRehearsal() && f.Result == client.Failed {
			list = append(list, f)
		}
	}
	return list
}

// tapIsBroken reports whether test frames are lost although some machine would send them back.
func (t findings) tapIsBroken(host string, f registry.Finding) bool {
	switch {
	case f.Card < 0 || f.Card >= len(t.cards):
		return false
	case f.Result == client.Failed && len(f.Responders) == 0: // the device is gone
		return true
	case !f.Unsuccessful():
		return false
	}
	witness := func(name string) bool {
		return slices.ContainsFunc(t.nodes, func(h client.Node) bool { return h.Name == name && h.Witness && t.Node(h).State == client.Up })
	}
	reflects := func(name string) bool {
		return t.reports[name] != nil && t.reports[name].Reflects && !t.lacksBridge(name, f.Card)
	}
	return slices.ContainsFunc(t.provenOn(f, host), reflects) ||
		f.Result == client.Failed && (slices.ContainsFunc(f.Responders, reflects) || slices.ContainsFunc(f.Responders, witness))
}

// provenOn lists the hosts, apart from one, whose copies pass the same rehearsal.
func (t findings) provenOn(f registry.Finding, except string) []string {
	return slices.DeleteFunc(hostsOf(t.rehearsed), func(host string) bool {
		same, _ := t.rehearsed[host].Find(f.Test, f.Card)
		return host == except || !proven(same)
	})
}

// lacksBridge reports whether a host's own check of a card's bridge fails.
func (t findings) lacksBridge(host string, card int) bool {
	if card < 0 || card >= len(t.cards) {
		return false
	}
	bridge, has := t.cards[card].Bridge()
	return has && t.checks[client.Subject(client.KindBridge, bridge)][host].Trouble != ""
}

// sighting is a finding about a guest, and the host that has made it.
type sighting struct {
	host string
	registry.Finding
}

// sightings lists what the hosts have found of the guest. A host that can't reach the LAN itself is no witness.
func (t findings) sightings() (list []sighting) {
	for _, host := range hostsOf(t.asked) {
		for _, f := range t.asked[host].Findings {
			frames, _ := t.rehearsed[host].Find(client.TestFrames, f.Card)
			blind := host != t.primary && f.Result != client.Passed && (t.lacksBridge(host, f.Card) || t.tapIsBroken(host, frames))
			if !f.Test.IsRehearsal() && !blind {
				list = append(list, sighting{host, f})
			}
		}
	}
	return list
}

// cutOff finds a question that the guest answers on its primary's host, but no longer over the LAN.
func (t findings) cutOff() (sighting, bool) {
	all := t.sightings()
	for _, s := range all {
		local, _ := t.asked[t.primary].Find(s.Test, s.Card)
		heard := func(o sighting) bool {
			return o.host != t.primary && o.Test == s.Test && o.Card == s.Card && o.Result == client.Passed
		}
		if s.host != t.primary && s.Result == client.Failed && s.Steady && proven(local) && !slices.ContainsFunc(all, heard) {
			return s, true
		}
	}
	return sighting{}, false
}

// components lists what the rehearsals have shown to be down.
func (t findings) components(vm string) (list []client.Component) {
	for _, host := range hostsOf(t.rehearsed) {
		for _, f := range t.faults(host) {
			c := client.Component{Kind: client.KindEtcd, Name: "for " + vm + " on " + host, State: client.Down, Since: f.At, Detail: f.Detail}
			switch {
			case f.Test == client.TestDisk && t.checks[client.KindDrive][host].Trouble != "", f.Test == client.TestFrames && t.lacksBridge(host, f.Card):
				continue // the host's own check names the cause
			case f.Test == client.TestDisk:
				c.Kind, c.Name = client.KindDrive, "on "+host
			case f.Test == client.TestFrames:
				cfg, _ := t.cards[f.Card].Tap()
				c.Kind, c.Name = client.KindTap, cfg.Name+" on "+host
			}
			list = append(list, c)
		}
	}
	return list
}
