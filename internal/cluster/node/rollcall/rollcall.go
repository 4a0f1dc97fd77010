// SPDX-License-Identifier: Apache-2.0

// Package rollcall asks the other servers which history they are in (split.Standing), and answers the same question. It needs no
// quorum and no certificate, because machines know each other by the keys of package keyring. Package split draws the
// conclusions.
package rollcall

import (
	"cmp"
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
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/split"
)

// Route is below keyring.Path.
const Route = "roll-call"

const (
	answerTime = 2 * time.Second
	// maxCallers limits how many such machines are remembered.
	maxCallers = 32
)

// Caller makes and answers roll calls.
type Caller struct {
	local   *local.Host
	records *records.Records
	keyring *keyring.Keyring
	own     func() split.Standing

	mu    sync.Mutex
	calls map[string]recentCall // by key: the witnesses and strangers that have called
}

type recentCall struct {
	split.Report
	at time.Time
}

// call and answer are the two messages. Fields that a later release adds are ignored.
type call struct {
	split.Standing
	Vouchers map[string][]byte `json:"vouchers,omitempty"` // by cluster
}

type answer struct {
	Verdict  verdict        `json:"verdict"`
	Standing split.Standing `json:"standing,omitzero"`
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
func New(lh *local.Host, rc *records.Records, ring *keyring.Keyring, own func() split.Standing) *Caller {
	return &Caller{local: lh, records: rc, keyring: ring, own: own, calls: map[string]recentCall{}}
}

// Server is a server that a roll call asks.
type Server struct {
	keyring.Machine
	Stranger bool // only a cluster backup names it
}

// Servers lists the servers of this cluster and of the clusters that it was recovered from, including the removed ones.
func (c *Caller) Servers(h split.History) (list []Server) {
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
func (c *Caller) Ask(ctx context.Context, self split.Standing, servers []Server) (reports []split.Report) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	byKey := map[string]split.Report{}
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
func (c *Caller) Callers() map[string]split.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.calls, func(_ string, h recentCall) bool { return time.Since(h.at) > fork.CallLife })
	recent := map[string]split.Report{}
	for key, h := range c.calls {
		recent[key] = h.Report
	}
	return recent
}

func (c *Caller) ask(ctx context.Context, self split.Standing, to Server) (r split.Report, answered bool) {
	q := call{Standing: forCall(self), Vouchers: map[string][]byte{}}
	for _, o := range c.records.Last().Origins {
		q.Vouchers[o.Cluster] = o.Voucher
	}
	if to.Stranger {
		q.Standing = outline(self)
	} else if to.Removed {
		q = call{Standing: split.Standing{History: split.History{Cluster: self.History.Cluster}}}
	}
	var a answer
	if c.keyring.Post(ctx, to.Machine.Machine, Route, q, &a) != nil {
		return r, false
	}
	r.Name = to.Name
	switch isOut := a.Verdict == removed; {
	case a.Verdict == refused, isOut && (to.Removed || to.Stranger):
		r.Relation = split.Estranged
	case isOut:
		r.Relation = split.Expelled
	case !isValid(a.Standing) || !a.Standing.History.Related(self.History):
		return r, false
	case to.Removed:
		r.Relation = split.Estranged
		return r, a.Standing.History.Decided.After(self.History.Decided)
	default:
		r.Standing, r.Name, r.Witness = a.Standing, to.Name, false
		if a.Verdict != known || to.Stranger {
			r.Relation = split.Stranger
		}
	}
	return r, true
}

// forCall leaves out the VMs that only an answer needs. A standing lists all VMs that were ever deleted, which may be more than
// a request can hold. The server that is called reads no more of them than their outline.
func forCall(s split.Standing) split.Standing {
	s.VMs = outline(s).VMs
	return s
}

// ReleaseOf asks a server of this cluster which release it runs.
func (c *Caller) ReleaseOf(ctx context.Context, to client.Machine) (release.Number, error) {
	var a answer
	if err := c.keyring.Post(ctx, to, Route, call{Standing: forCall(c.own())}, &a); err != nil {
		return 0, err
	}
	if a.Verdict != known {
		return 0, errUnknown
	}
	const unnamed = 10 // the first release with a roll call did not name itself there
	return cmp.Or(a.Standing.Release, unnamed), nil
}

// Answer serves Route.
func (c *Caller) Answer(r *http.Request) (any, error) {
	var q call
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil || !isValid(q.Standing) {
		return nil, api.Failf(http.StatusBadRequest, "this is not a roll call")
	}
	self, key := c.own(), keyring.KeyOf(r.TLS)
	m, isKnown := c.keyring.State().Find(key)
	isKnown = isKnown && self.History.Covers(m.Cluster)
	switch {
	case !self.History.Related(q.History):
	case isKnown && !m.Removed:
		if m.Witness { // a witness has no port, so its call stands in for an answer
			q.Name, q.Witness = m.Name, true
			c.note(key, split.Report{Standing: q.Standing})
		}
		return answer{known, self}, nil
	case isKnown && self.History.Covers(q.History.Cluster) && !q.History.Decided.After(self.History.Decided):
		return answer{Verdict: removed}, nil
	case (!isKnown || !self.History.Covers(q.History.Cluster)) && c.isVouched(key, q, self.History):
		c.note(key, split.Report{Standing: outline(q.Standing), Relation: split.Stranger})
		return answer{stranger, outline(self)}, nil
	case isKnown:
		return answer{Verdict: refused}, nil
	}
	return nil, errUnknown
}

var errUnknown = api.Failf(http.StatusForbidden, "only machines that have been in this cluster may make this request")

// isVouched reports whether a cluster backup connects the caller with this machine.
func (c *Caller) isVouched(key string, q call, own split.History) bool {
	return slices.ContainsFunc(c.records.Last().Origins, func(o client.Origin) bool { return keyring.Lists(o, key) }) ||
		slices.ContainsFunc(append([]string{own.Cluster}, own.Origins...), func(cluster string) bool { return c.keyring.IsVouched(cluster, q.Vouchers[cluster]) })
}

func (c *Caller) note(key string, r split.Report) {
	recent := c.Callers()
	hasRoom := len(recent) < maxCallers || recent[key].Name != ""
	if r.Name != "" && (hasRoom || r.Relation == split.Known) {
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

// outline reduces a standing to what a stranger may learn.
func outline(s split.Standing) split.Standing {
	o := split.Standing{Name: s.Name, Witness: s.Witness, History: s.History}
	for _, v := range s.VMs {
		if v.Wanted || v.Runs {
			o.VMs = append(o.VMs, split.VM{Name: v.Name, Wanted: v.Wanted, Runs: v.Runs})
		}
	}
	return o
}

// isValid checks the history, and the names that reach the status and the log.
func isValid(s split.Standing) bool {
	return s.History.IsValid() && (s.Name == "" || etcd.ValidName(s.Name)) && !slices.ContainsFunc(s.VMs, func(v split.VM) bool { return !etcd.ValidName(v.Name) })
}
