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

// loudCalls is how many calls in a row get events. Later ones get an event only if their outcome is new.
const loudCalls = 8

// beginCall runs the agent that brings an address here. k.mu is held.
func (k *Controller) beginCall(daemon context.Context, w *watch, of client.RoutedAddress, agent registry.AddressAgent) {
	ctx, end := context.WithCancel(daemon)
	w.endCall = end
	self, loud := k.records.Self(), w.State.Calls < loudCalls
	tell := func(text string) { k.records.EventSoon(daemon, of.VM, records.KindAddress, text) }
	if loud {
		tell(fmt.Sprintf("%s calls %s %s, to get %v", self, agent.Public.Agent, ocf.Start, of.Address))
	}
	k.local.Go(func() {
		defer k.Due.Raise()
		defer end()
		began := time.Now()
		err := k.run(ctx, of.VM, agent, ocf.Start, ocf.Timeout(agent.Public))
		k.dropLocal(of.Address)
		k.mu.Lock()
		defer k.mu.Unlock()
		outcome, failed := "has succeeded", false
		switch {
		case err != nil && ctx.Err() != nil:
			outcome, failed = "was ended, because the primary has left, the agent was changed or the daemon stops", w.State.Failed
		case err != nil:
			outcome, failed, w.Trouble = "has failed: "+err.Error(), true, err.Error()
		}
		if loud || failed != w.State.Failed {
			tell(fmt.Sprintf("after %.1f s, the call of %s for %v on %s %s", time.Since(began).Seconds(), agent.Public.Agent, of.Address, self, outcome))
		}
		w.State.Ended(k.local.System.Uptime(), failed)
	})
}

// dropLocal takes back what some agents do after the move. A server with the guest's address would send its checks to itself.
func (k *Controller) dropLocal(address netip.Addr) {
	if err := k.local.System.DropAddress(address); err != nil {
		k.local.Log.Warn("the address of a routed card may be left on an interface of this server: remove it with ip address del", "address", address, "err", err)
	}
}

func (k *Controller) run(ctx context.Context, vm string, agent registry.AddressAgent, action ocf.Action, limit time.Duration) error {
	whole, err := agent.Open(k.local.OpenSecret)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = k.local.System.CallAgent(ctx, ocf.Call{AddressAgent: whole, Action: action, VM: vm, Server: k.records.Self(), Programs: k.local.AddressAgents})
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s %s has not ended within %v: check that this server reaches the provider", whole.Agent, action, limit)
	}
	return err
}

// rehearsal is the last run of the harmless action.
type rehearsal struct {
	agent   string // its ID
	trouble string
	ended   time.Time
	running bool // one that the controller has begun
}

// Rehearsals count towards a provider's rate limit, so they are rare.
const (
	rehearsalTime = 30 * time.Second
	rehearseEvery = 15 * time.Minute
	rehearseAgain = 2 * time.Minute // after a failure
)

// rehearseIfDue begins a rehearsal on a backup's server. k.mu is held.
func (k *Controller) rehearseIfDue(ctx context.Context, w *watch, vm string, agent registry.AddressAgent) {
	last, wait := w.rehearsal, rehearseEvery
	if last.trouble != "" {
		wait = rehearseAgain
	}
	if agent.ID == "" || last.running || w.State.Calling || last.agent == agent.ID && time.Since(last.ended) < wait {
		return
	}
	w.rehearsal.running = true
	k.local.Go(func() {
		k.rehearse(ctx, vm, agent)
		k.mu.Lock()
		defer k.mu.Unlock()
		w.rehearsal.running = false
	})
}

// rehearse runs the harmless action, notes the outcome for the status, and returns what is wrong.
func (k *Controller) rehearse(ctx context.Context, vm string, agent registry.AddressAgent) (trouble string) {
	defer k.Due.Raise()
	if err := k.run(ctx, vm, agent, ocf.Validate, rehearsalTime); err != nil {
		trouble = err.Error()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if w := k.watches[agent.Public.Address]; w != nil && ctx.Err() == nil {
		w.rehearsal = rehearsal{agent: agent.ID, trouble: trouble, ended: time.Now(), running: w.rehearsal.running}
	}
	return trouble
}
