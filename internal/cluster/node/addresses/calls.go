// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/ocf"
	"tandem/internal/cluster/registry"
)

// reportedCalls is how many calls in a row get events. Later ones get an event only if their outcome is new.
const reportedCalls = 8

// beginCall runs the agent that brings an address here. k.mu is held.
func (ac *Controller) beginCall(daemon context.Context, w *watch, of client.RoutedAddress, agent registry.AddressAgent) {
	ctx, end := context.WithCancel(daemon)
	w.endCall = end
	self, reported := ac.records.Self(), w.State.Calls < reportedCalls
	tell := func(text string) { ac.records.EventSoon(daemon, of.VM, records.KindAddress, text) }
	if reported {
		tell(fmt.Sprintf("%s calls %s %s, to get %v", self, agent.Public.Agent, ocf.Start, of.Address))
	}
	ac.local.Go(func() {
		defer ac.Due.Raise()
		defer end()
		began := time.Now()
		err := ac.run(ctx, of.VM, agent, ocf.Start, ocf.Timeout(agent.Public))
		ac.dropLocal(of.Address)
		ac.mu.Lock()
		defer ac.mu.Unlock()
		outcome, failed := "has succeeded", false
		switch {
		case err != nil && ctx.Err() != nil:
			outcome, failed = "was ended, because the primary has left, the agent was changed or the daemon stops", w.State.Failed
		case err != nil:
			outcome, failed, w.Trouble = "has failed: "+err.Error(), true, err.Error()
		}
		if reported || failed != w.State.Failed {
			tell(fmt.Sprintf("after %.1f s, the call of %s for %v on %s %s", time.Since(began).Seconds(), agent.Public.Agent, of.Address, self, outcome))
		}
		w.State.Ended(ac.local.System.Uptime(), failed)
	})
}

// dropLocal removes the guest's address from this server's devices, where some agents add it after the move. A server with that
// address would send its checks of the guest to itself.
func (ac *Controller) dropLocal(address netip.Addr) {
	if err := ac.local.System.DropAddress(address); err != nil {
		ac.local.Log.Warn("the address of a routed card may be left on an interface of this server: remove it with ip address del", "address", address, "err", err)
	}
}

func (ac *Controller) run(ctx context.Context, vm string, agent registry.AddressAgent, action ocf.Action, limit time.Duration) error {
	whole, err := agent.Open(ac.local.OpenSecret)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = ac.local.System.CallAgent(ctx, ocf.Call{AddressAgent: whole, Action: action, VM: vm, Server: ac.records.Self(), Programs: ac.local.AddressAgents})
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s %s has not ended within %v: check that this server reaches the provider", whole.Agent, action, limit)
	}
	return err
}

// rehearsal is the last run of ocf.Validate, which changes nothing.
type rehearsal struct {
	agent   string // the ID of the agent that was run
	trouble string
	ended   time.Time
	running bool // rehearseIfDue has begun a run that has not ended
}

// Rehearsals count towards a provider's rate limit, so they are rare.
const (
	rehearsalTime = 30 * time.Second
	rehearseEvery = 15 * time.Minute
	rehearseAgain = 2 * time.Minute // after a failure
)

// rehearseIfDue begins a rehearsal on a backup's server. k.mu is held.
func (ac *Controller) rehearseIfDue(ctx context.Context, w *watch, vm string, agent registry.AddressAgent) {
	last, wait := w.rehearsal, rehearseEvery
	if last.trouble != "" {
		wait = rehearseAgain
	}
	isRecent := last.agent == agent.ID && time.Since(last.ended) < wait
	isBusy := last.running || w.State.Calling
	if agent.ID == "" || isBusy || isRecent {
		return
	}
	w.rehearsal.running = true
	ac.local.Go(func() {
		ac.rehearse(ctx, vm, agent)
		ac.mu.Lock()
		defer ac.mu.Unlock()
		w.rehearsal.running = false
	})
}

// rehearse runs ocf.Validate, notes the outcome for the status, and returns what is wrong.
func (ac *Controller) rehearse(ctx context.Context, vm string, agent registry.AddressAgent) (trouble string) {
	defer ac.Due.Raise()
	if trouble = whyUnset(agent, ac.records.Self()); trouble == "" {
		if err := ac.run(ctx, vm, agent, ocf.Validate, rehearsalTime); err != nil {
			trouble = err.Error()
		}
	}
	ac.mu.Lock()
	defer ac.mu.Unlock()
	if w := ac.watches[agent.Public.Address]; w != nil && ctx.Err() == nil {
		w.rehearsal = rehearsal{agent: agent.ID, trouble: trouble, ended: time.Now(), running: w.rehearsal.running}
	}
	return trouble
}
