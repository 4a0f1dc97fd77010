// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"tandem/internal/cluster/arrival"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// statusPoller asks a copy for its status when the process table has not. The table's polls may be blocked on etcd just when etcd
// has lost its quorum.
type statusPoller struct {
	mu     sync.Mutex
	copies map[string]*answer // by token
}

// answer is the last status of a copy.
type answer struct {
	token  string
	status control.Status
	at     time.Time
	asking bool
}

const (
	askAfter    = 1200 * time.Millisecond // the table polls once a second
	silentAfter = 3 * time.Second
)

// look returns the newest status of a copy. If that status is old, it asks the copy in the background, and raises answered when
// the answer has come.
func (sp *statusPoller) look(lh *local.Host, p processes.Replica, answered *controller.Signal) answer {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if sp.copies == nil {
		sp.copies = map[string]*answer{}
	}
	a := sp.copies[p.Token]
	if a == nil {
		a = &answer{token: p.Token}
		sp.copies[p.Token] = a
	}
	if p.Status.Role != "" && p.Heard.After(a.at) { // a copy that was only just started or adopted has given no status
		a.status, a.at = p.Status, p.Heard
	}
	if time.Since(a.at) > askAfter && !a.asking && p.Client != nil { // a process that is starting has no client
		a.asking = true
		lh.Go(func() {
			status, err := p.Client.Status()
			sp.mu.Lock()
			defer sp.mu.Unlock()
			a.asking = false
			if err == nil {
				a.status, a.at = status, time.Now()
				answered.Raise()
			}
		})
	}
	return *a
}

func (sp *statusPoller) forgetOthers(copies []processes.Replica) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	maps.DeleteFunc(sp.copies, func(token string, _ *answer) bool {
		return !slices.ContainsFunc(copies, func(p processes.Replica) bool { return p.Token == token })
	})
}

// sight returns what a copy's status says of an address.
func (a answer) sight(cl registry.Claim, address netip.Addr, agent string) arrival.Sight {
	s := arrival.Sight{Role: a.role(cl), Token: a.token, Agent: agent, Direct: arrival.Never, Forwarded: arrival.Never}
	for _, last := range a.status.Arrivals {
		if last.Address == address {
			s.Direct, s.Forwarded = age(last.Direct), age(last.Forwarded)
		}
	}
	return s
}

// role returns the role of the copy. The claim overrides the copy's own status, because the copy may not have learned yet that it
// has lost.
func (a answer) role(cl registry.Claim) arrival.Role {
	switch st := a.status; {
	case a.at.IsZero():
		return arrival.Unconfirmed
	case st.Role != observe.RolePrimary, st.State == control.Halted, cl.Epoch > st.Epoch && cl.Owner != a.token:
		return arrival.NotPrimary
	case time.Since(a.at) > silentAfter, !slices.Contains([]string{control.Solo, control.Syncing, control.Protected}, st.State):
		return arrival.Unconfirmed
	}
	return arrival.Primary
}

// age converts a number of the status, which is hostile input.
func age(seconds *float64) time.Duration {
	if seconds == nil || !(*seconds >= 0 && *seconds < arrival.Never.Seconds()) {
		return arrival.Never
	}
	return time.Duration(*seconds * float64(time.Second))
}
