// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/services/archive"
)

// The rule: a VM whose archive shows a later takeover by another VM is outdated, and starts only with a yes. The server that is about
// to start a VM looks first, and that of a running VM looks every minute. An archive that does not answer holds nothing back.
//
// # Why does a replaced VM keep running if it was writing to its archive at the takeover?
//
// Its site was not lost then, so somebody has started a second VM beside it, as in a drill. Neither has all the work, and whoever can
// write to an archive must not be able to switch production off. The cluster also restarts such a VM, if it has written later than the other.

const (
	// lookTime is how long a start waits for the archive, and lookLife how long a look counts for a start.
	lookTime = 3 * time.Second
	lookLife = 15 * time.Second
	// lookEvery is the time between two looks for a running VM, and lookAgain replaces it after an error.
	lookEvery = time.Minute
	lookAgain = 5 * time.Second
	// besideTime is within how long before a takeover a VM must have uploaded, beyond its interval, to count as alive then.
	besideTime = 30 * time.Second
)

// Succession finds the VMs that another site has replaced, and keeps them from serving.
type Succession struct {
	local   *local.Host
	records *records.Records

	mu    sync.Mutex
	looks map[string]*look // by VM
}

// look is one search of an archive for a VM's successor.
type look struct {
	began        time.Time
	done, failed bool
	forStart     bool
}

// NewSuccession connects a Succession to the parts that it uses.
func NewSuccession(lh *local.Host, rc *records.Records) *Succession {
	return &Succession{local: lh, records: rc, looks: map[string]*look{}}
}

// Delays reports whether the start of a VM must wait, because its archive is being asked.
func (sc *Succession) Delays(ctx context.Context, s *registry.Snapshot, vm string) bool {
	if v, _ := s.VM(vm); v.Spec.Archive().Name == "" {
		return false
	}
	sc.mu.Lock()
	defer sc.mu.Unlock()
	l := sc.looks[vm]
	if l == nil || !l.forStart || time.Since(l.began) > lookLife {
		l = sc.begin(ctx, vm, true)
	}
	return !l.done && time.Since(l.began) < lookTime
}

// Keep looks for the successors of the VMs whose primaries run here.
func (sc *Succession) Keep(ctx context.Context, s *registry.Snapshot) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	maps.DeleteFunc(sc.looks, func(_ string, l *look) bool { return l.done && time.Since(l.began) > lookEvery })
	for vm, r := range s.Alive[sc.records.Self()].Archived {
		if l := sc.looks[vm]; r.Run != 0 && (l == nil || l.failed && time.Since(l.began) > lookAgain) {
			sc.begin(ctx, vm, false)
		}
	}
}

// begin is called with sc.mu held. A drive that hangs holds up only its goroutine.
func (sc *Succession) begin(ctx context.Context, vm string, forStart bool) *look {
	l := &look{began: time.Now(), forStart: forStart}
	sc.looks[vm] = l
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookLife)
		defer cancel()
		err := sc.look(ctx, vm)
		sc.mu.Lock()
		defer sc.mu.Unlock()
		l.done, l.failed = true, err != nil
		sc.local.Kick()
	}()
	return l
}

// BeforeStart brings a VM's record up to date for a request to start it, so that the request can be refused.
func (sc *Succession) BeforeStart(ctx context.Context, vm string) {
	sc.mu.Lock()
	delete(sc.looks, vm) // a takeover may be only seconds old
	sc.mu.Unlock()
	_ = tasks.Poll(ctx, func() (bool, error) { return !sc.Delays(ctx, sc.records.Newest(), vm), nil }) // the request fails too if ctx ends
}

// look asks the archive, and stores the answer in the VM's record.
func (sc *Succession) look(ctx context.Context, vm string) error {
	ctx = archive.RetryFor(ctx, archive.ShortRetry)
	s := sc.records.Newest()
	v, _ := s.VM(vm)
	src, err := sourceOf(ctx, unsealed(sc.records, s), vm, client.Moment{Archive: v.Spec.Archive().Name})
	if err != nil {
		return err
	}
	next, err := successorOf(ctx, src, v)
	if err != nil {
		return err
	}
	if next == nil {
		stale, err := staleness(ctx, src, s, v)
		if err != nil || stale == nil && v.Succession.Replaced == nil {
			return err
		}
		return sc.store(ctx, v, stale, false)
	}
	found := &client.Replacement{Time: archive.TimeOf(next.Noted), Branch: next.Branch.Text(), Hosts: branchOf(next.Branch, next.Author, archive.Author{}).Hosts}
	if was := v.Succession.Replaced; was != nil && was.Beside && !found.Time.After(was.Time) {
		found.Beside = true
	} else if found.Beside, err = src.LivedBeside(ctx, next, history.Millis((besideTime + src.interval).Milliseconds())); err != nil {
		return err
	}
	spared := found.Beside
	if spared && observe.InstanceOf(s, v).Primary.State != cluster.Running {
		own, err := src.EndOf(ctx, authorOf(s, v).Branch)
		theirs, other := src.EndOf(ctx, next.Branch)
		if err = cmp.Or(err, other); err != nil {
			return err
		}
		spared = own > max(theirs, next.Began)
	}
	return sc.store(ctx, v, found, spared)
}

// isStaged reports whether a VM was restored, and has not been started since.
func isStaged(s *registry.Snapshot, v registry.VM) bool {
	return v.Succession.Staged != nil && v.Succession.Staged.Epoch == s.States[v.Name].Epoch
}

// staleness returns nil unless a VM was restored in advance, and its original has done more since.
func staleness(ctx context.Context, src source, s *registry.Snapshot, v registry.VM) (*client.Replacement, error) {
	staged := v.Succession.Staged
	if !isStaged(s, v) || staged.End.IsZero() {
		return nil, nil
	}
	end, err := src.EndOf(ctx, archive.Branch(staged.Branch))
	if err != nil || end <= archive.MillisOf(staged.End) {
		return nil, err
	}
	return &client.Replacement{Time: archive.TimeOf(end), Branch: archive.Branch(staged.Branch).Text(), Stale: true}, nil
}

// noteEnd notes where the original's branch ends, right after its latest moment was found. It is not needed if the VM starts
// now with a yes.
func (w *rewinding) noteEnd(ctx context.Context) error {
	if !w.Request.Time.IsZero() || w.Request.As != w.Of || w.Request.Yes && w.Request.Start {
		return nil
	}
	err := w.find(ctx)
	if err == nil {
		w.End, err = w.source.EndOf(ctx, w.moment.Branch)
	}
	return err
}

// successorOf returns the takeover that has replaced a VM, or nil.
func successorOf(ctx context.Context, src source, v registry.VM) (*archive.Takeover, error) {
	return src.Successor(ctx, max(archive.MillisOf(v.Made), archive.MillisOf(v.Succession.Settled)))
}

// store records what a look has found for a VM, and switches it off unless it is spared.
func (sc *Succession) store(ctx context.Context, asked registry.VM, found *client.Replacement, spared bool) error {
	return sc.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		v, _ := s.VM(asked.Name)
		if !v.Is(asked) || v.Deleted || !v.Succession.Settled.Equal(asked.Succession.Settled) || !reflect.DeepEqual(v.Succession.Staged, asked.Succession.Staged) {
			return nil
		}
		was, stops := v.Succession.Replaced, found != nil && observe.IsOn(s, v) && !spared
		if !stops && found != nil && was != nil && was.Time.Equal(found.Time) && was.Beside == found.Beside {
			return nil
		}
		if v.Succession.Replaced = found; stops {
			v.Revision, v.Power, found.Stopped = v.Revision+1, false, true
		}
		err := c.SaveVM(ctx, s, v)
		if err == nil && stops {
			sc.records.RecordEvent(ctx, c, v.Name, client.Event{Kind: "archive", Cause: records.CausePowerOff, Text: fmt.Sprintf("the VM is switched off, because it %v", found)})
		}
		return err
	})
}

// noteTakeover tells the archive and the VM's record that the VM continues another VM's branch, if it does.
func (w *rewinding) noteTakeover(ctx context.Context, r *tasks.Run) error {
	_, s, v, err := w.rw.Records.LoadVM(ctx, w.Result.VM)
	if err != nil || v.Name != w.Of {
		return err
	}
	var noted history.Millis
	own := authorOf(s, v)
	if err = w.find(ctx); err == nil && w.moment.Branch == own.Branch {
		if v.Succession.Staged != nil {
			_, err = w.rw.Records.Change(ctx, v.Name, func(v *registry.VM) { v.Succession.Staged = nil })
		}
		return err
	} else if err == nil {
		noted, err = w.source.As(own).NoteTakeover(archive.RetryFor(ctx, answerTime), archive.MillisOf(r.Task().Began))
	}
	if err != nil {
		r.Warn("the archive can't tell the original %s that it was replaced, so keep that off yourself: %v", w.Of, err)
	}
	return w.rw.Records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		now, _ := s.VM(v.Name)
		if !now.Is(v) {
			return records.ErrForgotten
		}
		settled := max(noted, archive.MillisOf(now.Succession.Settled))
		if was := now.Succession.Replaced; was != nil && !was.Stale {
			settled = max(settled, archive.MillisOf(was.Time))
		}
		staged := &client.Staging{Epoch: s.States[v.Name].Epoch}
		if w.moment != nil && w.End != 0 {
			staged.Branch, staged.End = uint32(w.moment.Branch), archive.TimeOf(w.End)
		}
		now.Succession = client.Succession{Restored: w.At, Settled: archive.TimeOf(settled), Staged: staged}
		return c.SaveVM(ctx, s, now)
	})
}

// useOwnDisks gives another site's definition the addresses of the disks that the VM has in the same drives.
func useOwnDisks(spec *vmspec.Spec, v registry.VM) {
	spec.Disks = slices.Clone(spec.Disks)
	for slot, theirs := range spec.Disks {
		if own := v.Spec.Disk(slot); !theirs.IsEmpty() && !own.IsEmpty() {
			spec.Disks[slot] = theirs.At(own.Volume())
		}
	}
}
