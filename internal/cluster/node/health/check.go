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
	// oldSwitchEvery spares the log of a switch that writes a line for each check.
	oldSwitchEvery = 10 * time.Second
	// keptRecoveries bounds the outages that a host remembers while etcd is unavailable.
	keptRecoveries = 100

	noAnswer    = "it does not answer"
	stuckMember = "its etcd member stores nothing new: check the drive that holds its state directory"
)

// outcome is what one check of a store or a switch has found.
type outcome struct {
	troubles map[string]string // by subject; empty for those that passed
	space    registry.Space    // of a store; zero if it does not tell
	again    time.Duration     // when to check again
}

// check tries a store or a switch once.
func check(ctx context.Context, t judge.Target) outcome {
	ctx, cancel := context.WithTimeout(ctx, judge.CheckTime)
	defer cancel()
	troubles, space, again := map[string]string{}, registry.Space{}, judge.CheckEvery
	var err error
	switch t.Kind {
	case client.KindStore:
		var found nbd.Condition
		if found, err = nbd.Probe(ctx, t.Address, t.Exports); err == nil {
			space = roughly(found.Space.Free, found.Space.Size)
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
		var logged bool
		if logged, err = netswitch.Ping(ctx, t.Address); logged {
			again = oldSwitchEvery
		}
	}
	troubles[client.Subject(t.Kind, t.Name)] = TroubleOf(errors.Join(ctx.Err(), err), err != nil)
	return outcome{troubles, space, again}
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
	answered sync.Map // when the LAN of each bridge and uplink last has, by device

	mu         sync.Mutex
	results    map[string]*result        // by subject
	due        map[string]time.Time      // of each target's next check
	running    map[string]bool           // targets that are being checked
	space      map[string]registry.Space // by a store's address
	recoveries []judge.Recovery          // since takeRecoveries
	reached    map[string]time.Time      // by the kind of target: when one has last answered
}

// result is a check, and the failures that have not changed it yet.
type result struct {
	registry.Check
	known    bool
	failures int       // in a row
	first    time.Time // of these failures
}

// note enters the result of a check that began at a time.
func (k *checker) note(subject, trouble string, at time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.results == nil {
		k.results = map[string]*result{}
	}
	r := k.results[subject]
	if r == nil {
		r = &result{Check: registry.Check{Subject: subject}}
		k.results[subject] = r
	}
	at = at.UTC()
	if trouble == "" {
		if r.Trouble != "" {
			k.recoveries = local.Last(append(k.recoveries, judge.Recovery{Subject: subject, Trouble: r.Trouble, Span: registry.Span{From: r.Since, To: at}}), keptRecoveries)
			r.Trouble, r.Since = "", at
		}
		r.known, r.failures = true, 0
		return
	}
	if r.failures++; r.failures == 1 {
		r.first = at
	}
	if r.failures >= judge.FailuresToReport { // the cause may change while the outage lasts
		r.known, r.Trouble, r.Since = true, trouble, r.first
	}
}

// Checks returns the current results, sorted by subject.
func (k *checker) Checks() (list []registry.Check) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(k.results)) {
		if r := k.results[key]; r.known {
			list = append(list, r.Check)
		}
	}
	return list
}

func (k *checker) storeSpace() map[string]registry.Space {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.space)
}

func (k *checker) takeRecoveries() (list []judge.Recovery) {
	k.mu.Lock()
	defer k.mu.Unlock()
	list, k.recoveries = k.recoveries, nil
	return list
}

// start begins the checks of servers that are due, each in a goroutine of wg, so that a server that does not
// answer delays no other check. It forgets what is no longer a target or a node.
func (k *checker) start(ctx context.Context, wg *sync.WaitGroup, targets map[string]judge.Target, nodes []client.Node, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.due == nil {
		k.due, k.running, k.space = map[string]time.Time{}, map[string]bool{}, map[string]registry.Space{}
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
		if (t.Kind == client.KindStore || t.Kind == client.KindSwitch) && !k.running[key] && !now.Before(k.due[key]) {
			k.running[key] = true
			wg.Go(func() { k.run(ctx, key, t, now) })
		}
	}
	maps.DeleteFunc(k.results, func(key string, _ *result) bool { return !wanted[key] })
	maps.DeleteFunc(k.due, func(key string, _ time.Time) bool { return !wanted[key] })
	maps.DeleteFunc(k.space, func(address string, _ registry.Space) bool { return !wanted[client.Subject(client.KindStore, address)] })
}

func (k *checker) run(ctx context.Context, key string, t judge.Target, began time.Time) {
	found := check(ctx, t)
	for subject, trouble := range found.troubles {
		if ctx.Err() == nil {
			k.note(subject, trouble, began)
		}
	}
	if found.troubles[client.Subject(t.Kind, t.Name)] == "" {
		k.noteReached(t.Kind, began)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.running, key)
	k.due[key] = began.Add(found.again)
	if found.space.Size > 0 {
		k.space[t.Name] = found.space
	} else if t.Kind == client.KindStore {
		delete(k.space, t.Name)
	}
}

// roughly rounds the free space down to a thousandth of the size, so that a host's record does not change with every write.
func roughly(free, size uint64) registry.Space {
	return registry.Space{Free: free - free%max(size/1000, 1), Size: size}
}
