// SPDX-License-Identifier: Apache-2.0

// Package peerquery asks the other servers which history they are in (splitbrain.PeerState), and answers the same question. It needs no
// quorum and no certificate, because machines know each other by the keys of package keyring. Package splitbrain draws the
// conclusions.
package peerquery

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
)

// Route is below keyring.Path.
const Route = "roll-call"

const (
	answerTime = 2 * time.Second
	// maxCallers limits how many such machines are remembered.
	maxCallers = 32
)

// Caller makes and answers peer queries.
type Caller struct {
	local   *local.Host
	records *records.Records
	keyring *keyring.Keyring
	own     func() splitbrain.PeerState

	mu    sync.Mutex
	calls map[string]recentCall // by key: the witnesses and strangers that have called
}

type recentCall struct {
	splitbrain.Report
	at time.Time
}

// call and answer are the two messages. Fields that a later release adds are ignored.
type call struct {
	splitbrain.PeerState
	Vouchers map[string][]byte `json:"vouchers,omitempty"` // by cluster
}

type answer struct {
	Verdict   verdict              `json:"verdict"`
	PeerState splitbrain.PeerState `json:"standing,omitzero"`
}

// verdict is how the answering server classifies the caller.
type verdict string

const (
	known    verdict = "known"
	stranger verdict = "stranger"
	removed  verdict = "removed"
	refused  verdict = "refused" // the caller was removed, and has continued in a cluster of its own
)

// New returns a Caller. own describes this machine.
func New(lh *local.Host, rc *records.Records, ring *keyring.Keyring, own func() splitbrain.PeerState) *Caller {
	return &Caller{local: lh, records: rc, keyring: ring, own: own, calls: map[string]recentCall{}}
}

// Server is a server that a peer query asks.
type Server struct {
	keyring.Machine
	Stranger bool // only a cluster backup names it
}

// Servers lists the servers of this cluster and of the clusters that it was recovered from, including the removed ones.
func (c *Caller) Servers(h splitbrain.History) (list []Server) {
	state, s := c.keyring.State(), c.records.Last()
	for _, m := range state.Machines {
		if m.Join != "" && h.Covers(m.Cluster) {
			list = append(list, Server{Machine: m})
		}
	}
	for _, o := range s.Origins {
		for _, m := range o.Machines {
			_, isKnown := state.Find(m.Key)
			_, replaced := s.Node(m.Name)
			isOtherServer := m.Join != "" && m.Key != c.keyring.Public()
			if isOtherServer && !isKnown && !replaced {
				list = append(list, Server{keyring.Machine{Machine: m, Cluster: o.Cluster}, true})
			}
		}
	}
	return list
}

// Ask asks some servers concurrently. It returns their answers, and the recent calls of machines that can't be asked.
func (c *Caller) Ask(ctx context.Context, self splitbrain.PeerState, servers []Server) (reports []splitbrain.Report) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	byKey := map[string]splitbrain.Report{}
	for _, to := range servers {
		all.Go(func() {
			if r, answered := c.ask(ctx, self, to); answered {
				mu.Lock()
				defer mu.Unlock()
				byKey[to.Key+to.Name] = r
			}
		})
	}
	all.Wait()
	for key, r := range c.Callers() {
		if _, asked := byKey[key+r.Name]; !asked {
			byKey[key+r.Name] = r
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		reports = append(reports, byKey[key])
	}
	return reports
}

// Callers returns the recent calls of witnesses and strangers, by their keys.
func (c *Caller) Callers() map[string]splitbrain.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.calls, func(_ string, h recentCall) bool { return time.Since(h.at) > fork.CallLife })
	recent := map[string]splitbrain.Report{}
	for key, h := range c.calls {
		recent[key] = h.Report
	}
	return recent
}

func (c *Caller) ask(ctx context.Context, self splitbrain.PeerState, to Server) (r splitbrain.Report, answered bool) {
	q := call{PeerState: forCall(self), Vouchers: map[string][]byte{}}
	for _, o := range c.records.Last().Origins {
		q.Vouchers[o.Cluster] = o.Voucher
	}
	if to.Stranger {
		q.PeerState = outline(self)
	} else if to.Removed {
		q = call{PeerState: splitbrain.PeerState{History: splitbrain.History{Cluster: self.History.Cluster}}}
	}
	var a answer
	if c.keyring.Post(ctx, to.Machine.Machine, Route, q, &a) != nil {
		return r, false
	}
	r.Name = to.Name
	switch isOut := a.Verdict == removed; {
	case a.Verdict == refused, isOut && (to.Removed || to.Stranger):
		r.Relation = splitbrain.Estranged
	case isOut:
		r.Relation = splitbrain.Expelled
	case !isValid(a.PeerState) || !a.PeerState.History.Related(self.History):
		return r, false
	case to.Removed:
		r.Relation = splitbrain.Estranged
		return r, a.PeerState.History.Decided.After(self.History.Decided)
	default:
		r.PeerState, r.Name, r.Witness = a.PeerState, to.Name, false
		if a.Verdict != known || to.Stranger {
			r.Relation = splitbrain.Stranger
		}
	}
	return r, true
}

// forCall leaves out the VMs that only an answer needs. A peer state lists all VMs that were ever deleted, which may be more than
// a request can hold. The server that is called reads no more of them than their outline.
func forCall(s splitbrain.PeerState) splitbrain.PeerState {
	s.VMs = outline(s).VMs
	return s
}

// ReleaseOf asks a server of this cluster which release it runs.
func (c *Caller) ReleaseOf(ctx context.Context, to client.Machine) (release.Number, error) {
	var a answer
	if err := c.keyring.Post(ctx, to, Route, call{PeerState: forCall(c.own())}, &a); err != nil {
		return 0, err
	}
	if a.Verdict != known {
		return 0, errUnknown
	}
	return a.PeerState.Release, nil
}

// Answer serves Route.
func (c *Caller) Answer(r *http.Request) (any, error) {
	var q call
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil || !isValid(q.PeerState) {
		return nil, api.Failf(http.StatusBadRequest, "this is not a peer query")
	}
	self, key := c.own(), keyring.KeyOf(r.TLS)
	m, isKnown := c.keyring.State().Find(key)
	isKnown = isKnown && self.History.Covers(m.Cluster)
	switch {
	case !self.History.Related(q.History):
	case isKnown && !m.Removed:
		if m.Witness { // a witness has no port, so its call stands in for an answer
			q.Name, q.Witness = m.Name, true
			c.note(key, splitbrain.Report{PeerState: q.PeerState})
		}
		return answer{known, self}, nil
	case isKnown && self.History.Covers(q.History.Cluster) && !q.History.Decided.After(self.History.Decided):
		return answer{Verdict: removed}, nil
	case (!isKnown || !self.History.Covers(q.History.Cluster)) && c.isVouched(key, q, self.History):
		c.note(key, splitbrain.Report{PeerState: outline(q.PeerState), Relation: splitbrain.Stranger})
		return answer{stranger, outline(self)}, nil
	case isKnown:
		return answer{Verdict: refused}, nil
	}
	return nil, errUnknown
}

var errUnknown = api.Failf(http.StatusForbidden, "only machines that have been in this cluster may make this request")

// isVouched reports whether a cluster backup connects the caller with this machine.
func (c *Caller) isVouched(key string, q call, own splitbrain.History) bool {
	return slices.ContainsFunc(c.records.Last().Origins, func(o client.Origin) bool { return keyring.Lists(o, key) }) ||
		slices.ContainsFunc(append([]string{own.Cluster}, own.Origins...), func(cluster string) bool { return c.keyring.IsVouched(cluster, q.Vouchers[cluster]) })
}

func (c *Caller) note(key string, r splitbrain.Report) {
	recent := c.Callers()
	hasRoom := len(recent) < maxCallers || recent[key].Name != ""
	if r.Name != "" && (hasRoom || r.Relation == splitbrain.Known) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.calls[key] = recentCall{r, time.Now()}
	}
}

// Admitted returns the machine that a request comes from, if it may have a certificate.
func (c *Caller) Admitted(r *http.Request) (client.Machine, error) {
	m, isKnown := c.keyring.State().Find(keyring.KeyOf(r.TLS))
	s := c.records.Newest()
	h, _ := s.Node(m.Name)
	justRemoved := s.Identity.ID == m.Cluster && h.MachineKey != m.Key // the keyring follows the records in a moment
	if !isKnown || m.Removed || justRemoved || !c.own().History.Covers(m.Cluster) {
		return client.Machine{}, errUnknown
	}
	return m.Machine, nil
}

// outline reduces a peer state to what a stranger may learn.
func outline(s splitbrain.PeerState) splitbrain.PeerState {
	o := splitbrain.PeerState{Name: s.Name, Witness: s.Witness, History: s.History}
	for _, v := range s.VMs {
		if v.Wanted || v.Runs {
			o.VMs = append(o.VMs, splitbrain.VM{Name: v.Name, Wanted: v.Wanted, Runs: v.Runs})
		}
	}
	return o
}

// isValid checks the history, and the names that reach the status and the log.
func isValid(s splitbrain.PeerState) bool {
	return s.History.IsValid() && (s.Name == "" || etcd.ValidName(s.Name)) && !slices.ContainsFunc(s.VMs, func(v splitbrain.VM) bool { return !etcd.ValidName(v.Name) })
}
