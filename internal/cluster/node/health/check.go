// SPDX-License-Identifier: Apache-2.0

package health

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nbd"
	"tandem/internal/services/netswitch"
)

const (
	// keptRecoveries bounds the outages that a host remembers while etcd is unavailable.
	keptRecoveries = 100

	noAnswer    = "it does not answer"
	stuckMember = "its etcd member stores nothing new: check the drive that holds its state directory"
)

// outcome is what one check of a store or a switch has found.
type outcome struct {
	troubles map[string]string // by subject; empty for those that passed
	space    registry.Space    // of a store; zero if the store does not report it
	store    *nbd.Condition    // nil unless a store has answered
}

// check tries a store or a switch once.
func check(ctx context.Context, t judge.Target) outcome {
	ctx, cancel := context.WithTimeout(ctx, judge.CheckTime)
	defer cancel()
	troubles, space := map[string]string{}, registry.Space{}
	var store *nbd.Condition
	var err error
	switch t.Kind {
	case client.KindStore:
		var found nbd.Condition
		if found, err = nbd.Probe(ctx, t.Address, t.Exports); err == nil {
			space, store = roundSpace(found.Space.Free, found.Space.Size), &found
			for _, export := range t.Exports {
				troubles[client.Subject(client.KindExport, t.Name+"/"+export)] = ""
			}
			for _, export := range found.Ailing {
				troubles[client.Subject(client.KindExport, t.Name+"/"+export)] = fmt.Sprintf("the drive that holds it on the store %s hangs or fails", t.Name)
			}
			for _, export := range found.Missing {
				troubles[client.Subject(client.KindExport, t.Name+"/"+export)] = fmt.Sprintf("the store %s does not serve the export %q", t.Name, export)
			}
		}
	case client.KindSwitch:
		err = netswitch.Ping(ctx, t.Address)
	}
	troubles[client.Subject(t.Kind, t.Name)] = TroubleOf(errors.Join(ctx.Err(), err), err != nil)
	return outcome{troubles, space, store}
}

// TroubleOf turns the error of a failed check into one short line. A server may have written part of it.
func TroubleOf(err error, failed bool) string {
	var errno syscall.Errno
	switch {
	case !failed:
		return ""
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return noAnswer
	case errors.As(err, new(*net.OpError)) && errors.As(err, &errno):
		return errno.Error()
	}
	return probe.OneLine(err.Error())
}

// checker holds this host's own checks. Its zero value is ready for use.
type checker struct {
	answered sync.Map // by device: when the LAN of each bridge and uplink has last answered
	// MissesPulses says that the pulses of the other of two servers did not arrive when that server was last up.
	MissesPulses atomic.Bool

	mu         sync.Mutex
	results    map[string]*result        // by subject
	due        map[string]time.Time      // of each target's next check
	running    map[string]bool           // targets that are being checked
	space      map[string]registry.Space // by a store's address
	stores     map[string]nbd.Condition  // by address: the last answer, which stays while the store is silent
	recoveries []judge.Recovery          // since takeRecoveries
	reached    map[string]time.Time      // by the kind of target: when any such target has last answered
	alive      map[string]time.Time      // by server; see Monitor.NoteAlive
}

// result is a check, and the failures that have not changed it yet.
type result struct {
	registry.Check
	known    bool
	failures int       // in a row
	first    time.Time // of these failures
}

// note records the result of a check that began at a time.
func (ch *checker) note(subject, trouble string, at time.Time) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.results == nil {
		ch.results = map[string]*result{}
	}
	r := ch.results[subject]
	if r == nil {
		r = &result{Check: registry.Check{Subject: subject}}
		ch.results[subject] = r
	}
	at = at.UTC()
	if trouble == "" {
		if r.Trouble != "" {
			ch.recoveries = local.Last(append(ch.recoveries, judge.Recovery{Subject: subject, Trouble: r.Trouble, Span: registry.Span{From: r.Since, To: at}}), keptRecoveries)
			r.Trouble, r.Since = "", at
		}
		r.known, r.failures = true, 0
		return
	}
	r.failures++
	if r.failures == 1 {
		r.first = at
	}
	if r.failures >= judge.FailuresToReport { // the cause may change while the outage lasts
		r.known, r.Trouble, r.Since = true, trouble, r.first
	}
}

// Checks returns the current results, sorted by subject.
func (ch *checker) Checks() (list []registry.Check) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(ch.results)) {
		if r := ch.results[key]; r.known {
			list = append(list, r.Check)
		}
	}
	return list
}

func (ch *checker) storeSpace() map[string]registry.Space {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return maps.Clone(ch.space)
}

func (ch *checker) takeRecoveries() (list []judge.Recovery) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	list, ch.recoveries = ch.recoveries, nil
	return list
}

// start begins the checks of servers that are due, each in a goroutine of wg, so that a server that does not
// answer delays no other check. It forgets what is no longer a target or a node.
func (ch *checker) start(ctx context.Context, wg *sync.WaitGroup, targets map[string]judge.Target, nodes []client.Node, now time.Time) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.due == nil {
		ch.due, ch.running, ch.space = map[string]time.Time{}, map[string]bool{}, map[string]registry.Space{}
		ch.stores = map[string]nbd.Condition{}
	}
	wanted := map[string]bool{}
	for _, h := range nodes {
		wanted[client.Subject(client.KindMember, h.Name)] = true
	}
	for _, s := range judge.LinkSubjects(nodes) {
		wanted[s] = true
	}
	for key, t := range targets {
		for _, s := range t.Subjects() {
			wanted[s] = true
		}
		remote := t.Kind == client.KindStore || t.Kind == client.KindSwitch
		if remote && !ch.running[key] && !now.Before(ch.due[key]) {
			ch.running[key] = true
			wg.Go(func() { ch.run(ctx, key, t, now) })
		}
	}
	maps.DeleteFunc(ch.results, func(key string, _ *result) bool { return !wanted[key] })
	maps.DeleteFunc(ch.due, func(key string, _ time.Time) bool { return !wanted[key] })
	maps.DeleteFunc(ch.stores, func(address string, _ nbd.Condition) bool { return !wanted[client.Subject(client.KindStore, address)] })
	maps.DeleteFunc(ch.space, func(address string, _ registry.Space) bool { return !wanted[client.Subject(client.KindStore, address)] })
}

func (ch *checker) run(ctx context.Context, key string, t judge.Target, began time.Time) {
	found := check(ctx, t)
	for subject, trouble := range found.troubles {
		if ctx.Err() == nil {
			ch.note(subject, trouble, began)
		}
	}
	if found.troubles[client.Subject(t.Kind, t.Name)] == "" {
		ch.noteReached(t.Kind, began)
	}
	ch.mu.Lock()
	defer ch.mu.Unlock()
	delete(ch.running, key)
	ch.due[key] = began.Add(judge.CheckEvery)
	if found.store != nil {
		ch.stores[t.Name] = *found.store
	}
	if found.space.Size > 0 {
		ch.space[t.Name] = found.space
	} else if t.Kind == client.KindStore {
		delete(ch.space, t.Name)
	}
}

// roundSpace rounds the free space down to a thousandth of the size, so that a host's record does not change with every write.
func roundSpace(free, size uint64) registry.Space {
	return registry.Space{Free: free - free%max(size/1000, 1), Size: size}
}
