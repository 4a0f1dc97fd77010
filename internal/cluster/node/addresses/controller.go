// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/arrival"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Controller follows the routed addresses of this server's copies. It brings the addresses of the primaries to this server, and
// rehearses that for the backups. It needs no quorum, because it uses the last records that this server has seen or stored.
type Controller struct {
	local   *local.Host
	records *records.Records
	table   *processes.Table
	poller  statusPoller

	Due controller.Signal // a call has ended, or a copy has answered

	mu      sync.Mutex
	watches map[netip.Addr]*watch
	stored  []byte // what stateFile has
}

// watch is what this server knows of one address.
type watch struct {
	State   arrival.State `json:"state"`
	Trouble string        `json:"trouble,omitempty"` // of the last call

	endCall   context.CancelFunc // is set while State.Calling
	rehearsal rehearsal
	report    registry.AddressReport // has no VM while this server has no copy
}

// stateFile keeps a new daemon from calling again too early. It is in RUN, because it must end with the processes of the copies.
const stateFile = "addresses.json"

// NewController connects a Controller to the parts that it uses.
func NewController(lh *local.Host, rc *records.Records, table *processes.Table) *Controller {
	return &Controller{local: lh, records: rc, table: table, watches: map[netip.Addr]*watch{}}
}

// Load reads what an earlier daemon has left. A call that was under way has ended with that daemon.
func (ac *Controller) Load() {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	var stored map[netip.Addr]watch
	ac.stored, _ = os.ReadFile(filepath.Join(ac.local.Run, stateFile))
	if json.Unmarshal(ac.stored, &stored) != nil {
		return
	}
	for address, w := range stored {
		ac.watches[address] = &w
		if w.State.Calling {
			w.State.Ended(ac.local.System.Uptime(), w.State.Failed)
			ac.dropLocal(address)
		}
	}
}

// Keep is the pass of the controller. It reports whether Reports has changed.
func (ac *Controller) Keep(ctx context.Context) (changed bool, _ error) {
	s := ac.records.Last()
	if len(s.Nodes) == 0 {
		return false, nil
	}
	before, copies := ac.Reports(), ac.table.Replicas()
	ac.mu.Lock()
	now, wanted := ac.local.System.Uptime(), map[netip.Addr]bool{}
	for _, p := range copies {
		v, _ := s.VM(p.VM)
		card, routed := v.Spec.Route()
		if !routed {
			continue
		}
		seen := ac.poller.look(ac.local, p, &ac.Due)
		for _, address := range card.Public() {
			wanted[address] = true
			agent := s.AgentOf(v, address)
			ac.follow(ctx, now, client.RoutedAddress{VM: v.Name, Address: address}, agent, seen.sight(s.Claims[v.Name], address, agent.ID))
		}
	}
	for address, w := range ac.watches {
		if wanted[address] {
			continue
		}
		w.report = registry.AddressReport{}
		if w.State.Step(now, arrival.Sight{}) == arrival.End {
			w.endCall()
		} else {
			delete(ac.watches, address)
		}
	}
	ac.poller.forgetOthers(copies)
	err := ac.store()
	ac.mu.Unlock()
	return !slices.Equal(before, ac.Reports()), err
}

// follow does what is due for one address. k.mu is held.
func (ac *Controller) follow(ctx context.Context, now time.Duration, of client.RoutedAddress, agent registry.AddressAgent, sight arrival.Sight) {
	w := cmp.Or(ac.watches[of.Address], &watch{})
	ac.watches[of.Address] = w
	switch w.State.Step(now, sight) {
	case arrival.Call:
		ac.beginCall(ctx, w, of, agent)
	case arrival.End:
		w.endCall()
	case arrival.Announce:
		ac.records.EventSoon(ctx, of.VM, records.KindAddress, of.Address.String()+" arrives at "+ac.records.Self())
	}
	r := registry.AddressReport{RoutedAddress: of, Token: sight.Token}
	switch {
	case sight.Role == arrival.NotPrimary:
		ac.rehearseIfDue(ctx, w, of.VM, agent)
		r.Agent, r.Trouble = w.rehearsal.agent, w.rehearsal.trouble
	case sight.Role == arrival.Primary && sight.Token == w.State.Token:
		r.Arrival, r.Settled, r.Agent = w.State.Arrival(now, sight), w.State.Stays(now, sight), w.State.Agent
		if w.State.Failed {
			r.Trouble = w.Trouble
		}
	}
	w.report = r
}

// Reports returns this server's part of the status, in the order of the addresses.
func (ac *Controller) Reports() (list []registry.AddressReport) {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	for _, address := range slices.SortedFunc(maps.Keys(ac.watches), netip.Addr.Compare) {
		if r := ac.watches[address].report; r.VM != "" {
			list = append(list, r)
		}
	}
	return list
}

// store writes stateFile if it has changed. k.mu is held.
func (ac *Controller) store() error {
	if len(ac.watches) == 0 && len(ac.stored) == 0 {
		return nil
	}
	b, err := json.Marshal(ac.watches)
	if err != nil || bytes.Equal(b, ac.stored) {
		return err
	}
	if err = etcd.WriteFile(filepath.Join(ac.local.Run, stateFile), b, 0o600); err == nil {
		ac.stored = b
	}
	return err
}
