// SPDX-License-Identifier: Apache-2.0

package tiebreakcontroller

import (
	"maps"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
	"tandem/internal/host/control"
)

// statusPoller asks the copies for their status. The process table polls them too, but its polls may be blocked on etcd just when
// etcd has lost its quorum.
type statusPoller struct {
	mu      sync.Mutex
	reports map[string]*report // by token
}

// report is the last answer of a copy. Its status is empty if the copy has given none.
type report struct {
	status control.Status
	at     time.Time
	asking bool
}

// pollTime is how long a pass waits for the copies, so that a copy which hangs holds up no other.
const pollTime = 100 * time.Millisecond

func (sp *statusPoller) ask(lh *local.Host, copies []processes.Replica) map[string]report {
	answers, pending := make(chan struct{}, len(copies)), 0
	sp.mu.Lock()
	before := sp.reports
	sp.reports = map[string]*report{}
	for _, p := range copies {
		r := before[p.Token]
		if r == nil {
			r = &report{}
		}
		sp.reports[p.Token] = r
		if r.asking || p.Client == nil { // a process that is starting has no client
			continue
		}
		r.asking, pending = true, pending+1
		lh.Go(func() {
			status, err := p.Client.Status()
			if err != nil {
				status = control.Status{}
			}
			sp.mu.Lock()
			defer sp.mu.Unlock()
			*r = report{status: status, at: time.Now()}
			answers <- struct{}{}
		})
	}
	sp.mu.Unlock()
	for limit := time.After(pollTime); pending > 0; pending-- {
		select {
		case <-answers:
		case <-limit:
			pending = 0
		}
	}
	return sp.latest()
}

func (sp *statusPoller) latest() map[string]report {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	all := map[string]report{}
	for token, r := range sp.reports {
		all[token] = *r
	}
	return all
}

// hungTimes is how many of its timeouts a copy waits for a peer whose kernel still answers, as in package ft.
const hungTimes = 4

var states = map[string]tiebreak.State{control.Syncing: tiebreak.Leading, control.Protected: tiebreak.Leading, control.Claiming: tiebreak.Waiting, control.Solo: tiebreak.Alone}

// look returns what this host sees, apart from the fence device. It does not poll the copies while the witness is present and no
// epoch is reserved.
func (ct *Controller) look() tiebreak.Sight {
	s, copies := ct.Records.Newest(), ct.Table.Replicas()
	other, watched := ct.otherServer(), copies
	if ct.Records.Seen() != nil && ct.witness(s) == tiebreak.Present && len(s.ReservedBy(ct.Records.Self(), other.Name)) == 0 {
		watched = nil
	}
	reports, now := ct.poller.ask(ct.Local, watched), time.Now()
	served, rhythm := ct.Health.Reached(now)
	sight := tiebreak.Sight{First: ct.Records.Self() < other.Name, Looked: ct.timeOf(now), Served: ct.timeOf(served), ServedEvery: tiebreak.Time(rhythm)}
	sight.Echo = ct.timeOf(ct.Health.AliveAt(other.Name))
	for _, p := range copies {
		r := reports[p.Token]
		c := tiebreak.Copy{VM: p.VM, Token: p.Token, State: max(states[r.status.State], tiebreak.Busy), Epoch: r.status.Epoch, LeftBehind: ct.Table.IsLeftBehind(p.VM)}
		c.PeerTimeout = tiebreak.Time(hungTimes * p.Status.Timers.Timeout)
		cl := ct.Records.Last().Claims[p.VM]
		c.Yields = cl.Reserved && cl.Owner != p.Token
		if r.at.IsZero() {
			c.State = tiebreak.Unseen
		}
		sight.Copies = append(sight.Copies, c)
		sight.Looked, sight.Echo = min(sight.Looked, ct.timeOf(r.at)), max(sight.Echo, ct.timeOf(r.echoOf(other.Name)))
	}
	return sight
}

// echoOf returns when a machine has last answered a test frame of the copy.
func (r report) echoOf(machine string) (last time.Time) {
	const oldest = time.Hour // the status is hostile input
	if r.status.Rehearsal == nil {
		return last
	}
	for _, t := range r.status.Rehearsal.Taps {
		if age, has := t.Responders[machine]; has && age >= 0 && age < oldest.Seconds() {
			if at := r.at.Add(-time.Duration(age * float64(time.Second))); at.After(last) {
				last = at
			}
		}
	}
	return last
}

// otherServer returns the other server as the records have it, or else as an earlier daemon has known it.
func (ct *Controller) otherServer() client.Node {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if s := ct.Records.Seen(); s != nil {
		h, _ := s.Partner(ct.Records.Self())
		ct.saved.Other = client.Node{Name: h.Name, Address: h.Address, Join: h.Join}
	}
	return ct.saved.Other
}

// targetDevice describes the other server's fence device, and saves it for the runs of its agent. ct.mu is held.
func (ct *Controller) targetDevice() tiebreak.Device {
	s := ct.Records.Seen()
	if s == nil {
		return tiebreak.Device{}
	}
	d, exists := s.FenceDevices[ct.saved.Other.Name]
	ready := ct.Devices.IsReady(d) && !ct.Health.MissesPulses.Load()
	if ready || !exists && ct.saved.Order == 0 { // deleting a device does not cancel an order, and the backups still need the device's confirmation
		ct.saved.Device = d
	}
	return tiebreak.Device{Ready: ready, Cuts: tiebreak.Time(d.Times().Cuts), Confirms: tiebreak.Time(d.Times().Confirms)}
}

// recordsOf returns what the tie-breaker needs of the records.
func (ct *Controller) recordsOf(s *registry.Snapshot) tiebreak.Records {
	other, _ := s.Partner(ct.Records.Self())
	r := tiebreak.Records{Witness: ct.witness(s)}
	for _, v := range s.VMs {
		cl := s.Claims[v.Name]
		forbidsReservation := func(c registry.Copy) bool {
			return c.Alive && c.State == control.Claiming && c.Token != cl.Owner
		}
		r.VMs = append(r.VMs, tiebreak.VM{Name: v.Name, Claim: cl, FT: v.FT, OnOther: s.Copies[v.Name][other.Name].Alive, HolderOff: isOff(s, cl.Node),
			Reservable: !slices.ContainsFunc(slices.Collect(maps.Values(s.Copies[v.Name])), forbidsReservation)})
	}
	return r
}

// witness says whether etcd would keep its quorum without the other server.
func (ct *Controller) witness(s *registry.Snapshot) tiebreak.Witness {
	other, _ := s.Partner(ct.Records.Self())
	self, _ := s.Node(ct.Records.Self())
	votes := ct.Records.Votes()
	mayHelpBackup := func(h client.Node) bool {
		heard, isVoter := votes.Up[h.Name]
		return h.Witness && isVoter && !heard && judge.SurveyOf(s, time.Now()).Node(h).State != client.Down
	}
	switch {
	case !s.BreaksTies() || votes.Survives(other.Name) || self.Dead != "":
		return tiebreak.Present
	case len(votes.Up) == 0 || slices.ContainsFunc(s.Nodes, mayHelpBackup):
		return tiebreak.MaybeAway
	case s.IsPair():
		return tiebreak.None
	}
	return tiebreak.Away
}

func isOff(s *registry.Snapshot, host string) bool {
	h, member := s.Node(host)
	_, up := s.Alive[host]
	return !up && (!member || h.Dead != "")
}
