// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/control"
)

const (
	// awayTime is how long the witness must be away before a reservation is made. It is longer than cluster.DoubtAfter.
	awayTime = 5 * time.Second
	// handoverTime is how long a primary that was told to hand over makes no new reservation.
	handoverTime = 15 * time.Second
)

var errPromised = errors.New("the other server relies on the tie-breaker, and does not answer: try again in half a minute")

// Agree brings the reservations in etcd up to date.
func (k *Keeper) Agree(ctx context.Context, c *etcd.Client) error {
	k.agreeing <- struct{}{}
	defer func() { <-k.agreeing }()
	s, err := c.View(ctx) // only now, so that it has all our own writes
	if err != nil {
		return nil // the controller of the view reports that
	}
	err = k.forgetEnded(s)
	begin, keep := k.isDue(s, time.Now())
	for _, v := range s.VMs {
		switch cl := s.Claims[v.Name]; {
		case cl.Node == k.records.Self():
			err = errors.Join(err, k.agreeOn(ctx, c, s, v.Name, begin || keep && cl.Reserved))
		case cl.Reserved && isOff(s, cl.Node):
			err = errors.Join(err, k.overrule(ctx, c, s.Clone(), v))
		}
	}
	return err
}

// isDue reports whether reservations are to be made, and whether those that exist are to be kept.
func (k *Keeper) isDue(s *registry.Snapshot, now time.Time) (begin, keep bool) {
	partner, _ := s.Partner(k.records.Self())
	self, _ := s.Node(k.records.Self())
	votes := k.records.Votes()
	if !s.BreaksTies() || votes.Survives(partner.Name) || self.Dead != "" {
		k.exposed = time.Time{}
		return false, false
	}
	k.exposed = cmp.Or(k.exposed, now)
	mayHelpBackup := func(h client.Node) bool { // a witness that only this server misses would still allow a failover
		heard, isVoter := votes.Up[h.Name]
		return h.Witness && isVoter && !heard && judge.SurveyOf(s, now).Node(h).State != client.Down
	}
	return len(votes.Up) > 0 && (s.IsPair() || now.Sub(k.exposed) >= awayTime && !slices.ContainsFunc(s.Nodes, mayHelpBackup)), true
}

// agreeOn looks after a VM whose claim is this server's.
func (k *Keeper) agreeOn(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string, due bool) error {
	cl := s.Claims[vm]
	k.mu.Lock()
	used, h := k.isUsed(vm, cl), k.held[vm]
	holds := h != nil && h.Claim == cl
	ending := holds && h.ending
	k.mu.Unlock()
	if used {
		return k.record(ctx, c, s, vm, cl.Alone(), "the primary on %s has used the tie-breaker, and continues alone")
	}
	if !due && !cl.Reserved {
		return nil
	}
	state := k.stateOf(vm, cl)
	wanted := due && !ending && (state == control.Syncing || state == control.Protected) && k.copiesAgree(s, vm)
	switch {
	case holds && (wanted || state == control.Claiming):
		return nil
	case wanted:
		return k.reserve(ctx, c, s, vm)
	}
	return k.release(ctx, c, s, vm)
}

// copiesAgree reports whether all copies of a VM know reservations, and no backup is about to take over.
func (k *Keeper) copiesAgree(s *registry.Snapshot, vm string) bool {
	for _, c := range s.Copies[vm] {
		if c.Alive && (!c.Ties || c.State == control.Claiming && c.Token != s.Claims[vm].Owner) {
			return false
		}
	}
	return time.Since(k.handing[s.Claims[vm].Owner]) > handoverTime
}

// reserve writes the reservation even if etcd has it, because that makes any release fail which is still on its way.
func (k *Keeper) reserve(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string) error {
	cl := s.Claims[vm]
	cl.Reserved = true
	if err := c.ReplaceClaim(ctx, s, vm, cl); err != nil {
		return err
	}
	defer k.records.Event(ctx, c, vm, records.KindTieBreaker, cl.Epoch, "the primary on %s holds the tie-breaker: it may continue alone, and its backup may not", cl.Node)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[vm] = &hold{Claim: cl}
	return k.saveHolds()
}

// release ends a reservation of this server, unless it was used.
func (k *Keeper) release(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string) error {
	cl := s.Claims[vm]
	if !cl.Reserved || cl.Node != k.records.Self() {
		return nil
	}
	if !k.endPromise(ctx, vm) {
		return errPromised
	}
	if err := k.dropHold(vm, cl); err != nil {
		return err
	}
	cl.Reserved = false
	return k.record(ctx, c, s, vm, cl, "%s has given up the tie-breaker")
}

func (k *Keeper) dropHold(vm string, cl registry.Claim) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.isUsed(vm, cl) {
		return etcd.ErrChanged
	}
	delete(k.held, vm)
	return k.saveHolds()
}

// PrepareHandover releases a VM's reservation. The next primary makes its own.
func (k *Keeper) PrepareHandover(vm string) error {
	k.agreeing <- struct{}{}
	defer func() { <-k.agreeing }()
	cl := k.records.Newest().Claims[vm]
	if k.handing[cl.Owner] = time.Now(); !cl.Reserved && !k.Held(vm).Reserved {
		return nil
	}
	ctx := context.Background() // each request has its own limit
	c, s, err := k.records.Load(ctx)
	if err != nil {
		return err
	}
	return k.release(ctx, c, s, vm)
}

func isOff(s *registry.Snapshot, host string) bool {
	h, member := s.Node(host)
	_, up := s.Alive[host]
	return !up && (!member || h.Dead != "")
}

// overrule ends the reservation of a server that is off. As on the last server, only a copy that waits continues by itself.
func (k *Keeper) overrule(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v client.VM) error {
	cl := s.Claims[v.Name]
	if p, runs := k.table.ReplicaOf(v.Name); runs && k.isLeftBehind(p) {
		k.records.Complain(ctx, c, v.Name, "the backup is ended, because "+cl.Node+" was still running after they had lost each other, and may have acknowledged later writes")
		return k.table.Kill(p) // the next pass goes on
	}
	cl.Reserved = false
	if len(specs.ReplicatedDisks(v.Spec)) > 0 {
		if slices.ContainsFunc(observe.CurrentHosts(s, v), func(h string) bool { return h != k.records.Self() && !isOff(s, h) }) {
			return nil // this server has joined since, and leaves the decision to the backup's server
		}
		if !k.table.HasReplica(v.Name) {
			if err := errors.Join(local.CheckDriveMounted(k.local.State), k.local.OnDrive(k.local.DiskDir(v.Name).Doubt)); err != nil {
				return err
			}
			if slices.Contains(observe.CurrentHosts(s, v), k.records.Self()) {
				return nil // the planner would start the VM from these disks until this server has reported them again
			}
		}
		if err := c.AddFork(ctx, s, v, []registry.Claim{cl}); err != nil {
			return err
		}
	}
	return k.record(ctx, c, s, v.Name, cl, "%s is confirmed to be off, so it has lost the tie-breaker")
}

// record replaces a claim, and adds an event whose format has a place for the claim's host.
func (k *Keeper) record(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string, cl registry.Claim, format string) error {
	err := c.ReplaceClaim(ctx, s, vm, cl)
	if err == nil {
		k.records.Event(ctx, c, vm, records.KindTieBreaker, cl.Epoch, format, cl.Node)
	}
	return err
}

// forgetEnded drops the holds whose reservations are gone, and the files of deleted VMs.
func (k *Keeper) forgetEnded(s *registry.Snapshot) (err error) {
	maps.DeleteFunc(k.handing, func(_ string, at time.Time) bool { return time.Since(at) > handoverTime })
	k.mu.Lock()
	defer k.mu.Unlock()
	for vm, h := range k.held {
		if s.Claims[vm] != h.Claim {
			delete(k.held, vm)
			err = k.saveHolds()
		}
	}
	for vm, used := range k.used {
		if _, exists := s.VM(vm); !exists || used.Epoch == 0 && !s.Claims[vm].Reserved {
			delete(k.used, vm)
			err = errors.Join(err, k.dir.Forget(vm))
		}
	}
	return err
}
