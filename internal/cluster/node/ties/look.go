// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"maps"
	"os"
	"path/filepath"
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

// lookout asks the copies for their status. The table's own polls may be waiting for etcd, just when it has lost its quorum.
type lookout struct {
	mu      sync.Mutex
	reports map[string]*report // by token
}

// report is the last answer of a copy. Its status is empty if the copy has given none.
type report struct {
	status control.Status
	at     time.Time
	asking bool
}

// lookTime is how long a pass waits for the copies, so that one which hangs holds up no other.
const lookTime = 100 * time.Millisecond

func (l *lookout) ask(lh *local.Host, copies []processes.Replica) map[string]report {
	answers, open := make(chan struct{}, len(copies)), 0
	l.mu.Lock()
	before := l.reports
	l.reports = map[string]*report{}
	for _, p := range copies {
		r := before[p.Token]
		if r == nil {
			r = &report{}
		}
		if l.reports[p.Token] = r; r.asking || p.Client == nil { // a process that is starting has none
			continue
		}
		r.asking, open = true, open+1
		lh.Go(func() {
			status, err := p.Client.Status()
			if err != nil {
				status = control.Status{}
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			*r = report{status: status, at: time.Now()}
			answers <- struct{}{}
		})
	}
	l.mu.Unlock()
	for limit := time.After(lookTime); open > 0; open-- {
		select {
		case <-answers:
		case <-limit:
			open = 0
		}
	}
	return l.latest()
}

func (l *lookout) latest() map[string]report {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[string]report{}
	for token, r := range l.reports {
		all[token] = *r
	}
	return all
}

// hungTimes is how many of its timeouts a copy waits for a peer whose kernel still answers, as in package ft.
const hungTimes = 4

var states = map[string]tiebreak.State{control.Syncing: tiebreak.Leading, control.Protected: tiebreak.Leading, control.Claiming: tiebreak.Waiting, control.Solo: tiebreak.Alone}

// look returns what this host sees, apart from the fence device. While a witness is present, it leaves the copies alone.
func (k *Controller) look() tiebreak.Sight {
	s, copies := k.Records.Newest(), k.Table.Replicas()
	other, watched := k.otherServer(), copies
	if k.Records.Seen() != nil && k.witness(s) == tiebreak.Present && len(s.ReservedBy(k.Records.Self(), other.Name)) == 0 {
		watched = nil
	}
	reports, now := k.lookout.ask(k.Local, watched), time.Now()
	served, rhythm := k.Health.Reached(now)
	sight := tiebreak.Sight{First: k.Records.Self() < other.Name, Looked: k.timeOf(now), Served: k.timeOf(served), Rhythm: tiebreak.Time(rhythm)}
	for _, p := range copies {
		r := reports[p.Token]
		c := tiebreak.Copy{VM: p.VM, Token: p.Token, State: max(states[r.status.State], tiebreak.Busy), Epoch: r.status.Epoch, Behind: k.IsBehind(p.VM)}
		if c.Patience = tiebreak.Time(hungTimes * p.Status.Timers.Timeout); r.at.IsZero() {
			c.State = tiebreak.Unseen
		}
		sight.Copies = append(sight.Copies, c)
		sight.Looked, sight.Echo = min(sight.Looked, k.timeOf(r.at)), max(sight.Echo, k.timeOf(r.echoOf(other.Name)))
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
func (k *Controller) otherServer() client.Node {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.Records.Seen(); s != nil {
		h, _ := s.Partner(k.Records.Self())
		k.memory.Other = client.Node{Name: h.Name, Address: h.Address, Join: h.Join}
	}
	return k.memory.Other
}

// aim returns the other server's device, and remembers it for the agents. k.mu is held.
func (k *Controller) aim() tiebreak.Device {
	s := k.Records.Seen()
	if s == nil {
		return tiebreak.Device{}
	}
	d, exists := s.FenceDevices[k.memory.Other.Name]
	ready := k.Devices.IsReady(d)
	if ready || !exists && k.memory.Order == 0 { // deleting a device does not take its order back, and the backups need the proof
		k.memory.Device = d
	}
	return tiebreak.Device{Ready: ready, Cuts: tiebreak.Time(d.Times().Cuts), Confirms: tiebreak.Time(d.Times().Confirms)}
}

// behindFile is removed together with the other notes of the VM's process.
func (k *Controller) behindFile(vm string) string {
	return filepath.Join(k.Local.Run, local.NotesDir, vm, "left-behind")
}

// IsBehind reports whether a VM's backup on this host must not take over, because its primary has most likely continued.
func (k *Controller) IsBehind(vm string) bool {
	_, err := os.Stat(k.behindFile(vm))
	return err == nil
}

// recordsOf returns what the tie-breaker needs of the records.
func (k *Controller) recordsOf(s *registry.Snapshot) tiebreak.Records {
	other, _ := s.Partner(k.Records.Self())
	r := tiebreak.Records{Witness: k.witness(s)}
	for _, v := range s.VMs {
		cl := s.Claims[v.Name]
		objects := func(c registry.Copy) bool {
			return c.Alive && (!c.Ties || c.State == control.Claiming && c.Token != cl.Owner)
		}
		r.VMs = append(r.VMs, tiebreak.VM{Name: v.Name, Claim: cl, FT: v.FT, There: s.Copies[v.Name][other.Name].Alive, HolderOff: isOff(s, cl.Node),
			Reservable: !slices.ContainsFunc(slices.Collect(maps.Values(s.Copies[v.Name])), objects)})
	}
	return r
}

func (k *Controller) witness(s *registry.Snapshot) tiebreak.Witness {
	other, _ := s.Partner(k.Records.Self())
	self, _ := s.Node(k.Records.Self())
	votes := k.Records.Votes()
	mayHelpBackup := func(h client.Node) bool {
		heard, isVoter := votes.Up[h.Name]
		return h.Witness && isVoter && !heard && judge.SurveyOf(s, time.Now()).Node(h).State != client.Down
	}
	switch {
	case !s.BreaksTies() || votes.Survives(other.Name) || self.Dead != "":
		return tiebreak.Present
	case len(votes.Up) == 0 || slices.ContainsFunc(s.Nodes, mayHelpBackup):
		return tiebreak.Doubtful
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
