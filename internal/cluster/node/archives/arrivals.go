// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"tandem/internal/base/async"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
	"tandem/internal/host/origin"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

// Arrivals provides what this host's restored disks still lack (package filedisk), and holds their bases in the archive meanwhile.
//
// Each restore leaves an arrival on the host's drive, where no replica can change it. So a replica gets only the blocks of its
// own disks, and serving them needs no quorum. An arrival ends when its task has ended and none of its disks lacks anything,
// whether they are complete, replaced or deleted.
type Arrivals struct {
	local   *local.Host
	records *records.Records
	table   *processes.Table

	sessions map[string]context.CancelFunc // by the replica's token; only Serve uses it

	mu     sync.Mutex
	loaded bool
	all    map[string]*arrival // by task
	lines  map[string]*line    // by the archive's name
}

// arrival is the intent to fetch the disks of a VM from a base.
type arrival struct {
	Task    string                   `json:"task"`
	VM      string                   `json:"vm"`
	Of      string                   `json:"of"` // the VM whose history it reads
	Archive string                   `json:"archive"`
	AsOf    time.Time                `json:"as_of,omitzero"`
	Hold    archive.Hold             `json:"hold"`
	Data    uint64                   `json:"data"`            // see registry.Arrival
	Disks   map[string]archive.Image `json:"disks,omitempty"` // by address, once the VM exists

	fetcher  fetcher
	complete atomic.Bool // it is over, and only its hold is left
	tended   time.Time   // when KeepHolds has last renewed the hold, or failed to
}

// arrivalPrefix begins the name of an arrival's file. That lies beside the disks, so it is absent if their drive is.
const arrivalPrefix = ".arrival-"

// NewArrivals connects an Arrivals to the parts that it uses.
func NewArrivals(lh *local.Host, rc *records.Records, table *processes.Table) *Arrivals {
	return &Arrivals{local: lh, records: rc, table: table, sessions: map[string]context.CancelFunc{}, all: map[string]*arrival{}, lines: map[string]*line{}}
}

func (ar *Arrivals) file(task string) string {
	return filepath.Join(ar.local.State, local.DisksDir, arrivalPrefix+task+".json")
}

// load reads the arrivals of earlier daemons. It is repeated until it has read all of them.
func (ar *Arrivals) load() error {
	if ar.isLoaded() {
		return nil
	}
	err := local.CheckDriveMounted(ar.local.State)
	paths, _ := filepath.Glob(ar.file("*")) // the pattern is valid
	for _, path := range paths {
		a := new(arrival)
		failed := local.LoadJSON(path, a)
		ar.mu.Lock()
		if err = errors.Join(err, failed); failed == nil && a.Task != "" && ar.all[a.Task] == nil {
			ar.all[a.Task] = a
		}
		ar.mu.Unlock()
	}
	ar.mu.Lock()
	defer ar.mu.Unlock()
	ar.loaded = err == nil
	return err
}

func (ar *Arrivals) isLoaded() bool {
	ar.mu.Lock()
	defer ar.mu.Unlock()
	return ar.loaded
}

// save stores an arrival, in place of an earlier one of its task.
func (ar *Arrivals) save(a *arrival) error {
	a.tended = time.Now()
	if err := local.CheckDriveMounted(ar.local.State); err != nil {
		return err
	}
	if err := local.SaveJSON(ar.file(a.Task), a); err != nil {
		return err
	}
	ar.mu.Lock()
	defer ar.mu.Unlock()
	ar.all[a.Task] = a
	return nil
}

func (ar *Arrivals) list() []*arrival {
	ar.mu.Lock()
	defer ar.mu.Unlock()
	return slices.SortedFunc(maps.Values(ar.all), func(a, b *arrival) int { return cmp.Compare(a.Task, b.Task) })
}

// find returns the arrival that has a disk of a VM, or nil.
func (ar *Arrivals) find(vm, disk string) *arrival {
	for _, a := range ar.list() {
		if _, has := a.Disks[disk]; has && a.VM == vm {
			return a
		}
	}
	return nil
}

// of returns the arrival of the disks that a VM has now, or nil.
func (ar *Arrivals) of(vm string) *arrival {
	v, _ := ar.records.Newest().VM(vm)
	for _, disk := range v.Spec.ReplicatedDisks() {
		if a := ar.find(vm, disk); a != nil {
			return a
		}
	}
	return nil
}

// baseOf returns the base from which a VM's disks arrive, or the zero name.
func (ar *Arrivals) baseOf(vm string) archive.BaseName {
	if a := ar.of(vm); a != nil {
		return a.Hold.Base
	}
	return archive.BaseName{}
}

// Reports describes the arrivals, by VM.
func (ar *Arrivals) Reports() map[string]registry.Arrival {
	reports := map[string]registry.Arrival{}
	for _, a := range ar.list() {
		if own := ar.of(a.VM); len(a.Disks) > 0 && (own == nil || own == a) && !a.complete.Load() {
			reports[a.VM] = registry.Arrival{Archive: a.Archive, Data: a.Data, Trouble: a.fetcher.trouble()}
		}
	}
	return reports
}

// Serve connects to each replica whose VM has an arrival.
func (ar *Arrivals) Serve(ctx context.Context) error {
	err := ar.load()
	wanted := map[string]bool{}
	for _, a := range ar.list() {
		p, runs := ar.table.ReplicaOf(a.VM)
		if !runs || a.complete.Load() {
			continue
		}
		if wanted[p.Token] = true; ar.sessions[p.Token] == nil {
			within, end := context.WithCancel(ctx)
			ar.sessions[p.Token] = end
			for range origin.Connections {
				ar.local.Go(func() { ar.answer(within, p) })
			}
		}
	}
	for token, end := range ar.sessions {
		if !wanted[token] {
			end()
			delete(ar.sessions, token)
		}
	}
	return err
}

// answer keeps one connection to a replica, whose control socket may not be open yet.
func (ar *Arrivals) answer(ctx context.Context, p processes.Replica) {
	for again := true; again; again = async.Sleep(ctx, local.Tick) {
		conn, err := p.DialOrigin(ctx)
		if err != nil {
			continue
		}
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		_ = origin.Answer(conn, func(q origin.Request) ([]byte, uint64, error) { return ar.fetch(ctx, p.VM, q) }) // it ends with the connection
		stop()
		conn.Close()
	}
}

func (ar *Arrivals) fetch(ctx context.Context, vm string, q origin.Request) (data []byte, zeros uint64, err error) {
	disk := world.ReplicatedPrefix + string(q.Disk[:])
	a := ar.find(vm, disk)
	if a == nil {
		return nil, 0, fmt.Errorf("%s has no arriving disk %q", vm, disk)
	}
	l, err := ar.lineOf(a)
	if err == nil {
		data, zeros, err = l.fetch(archive.RetryFor(ctx, archive.ShortRetry), a.fetcher.readerOn(l, a.Of), a.Disks[disk], q)
	}
	a.fetcher.note(err)
	return data, zeros, err
}

// lineOf returns the line to the archive of an arrival, with its present credentials and settings.
func (ar *Arrivals) lineOf(a *arrival) (*line, error) {
	r, exists := cmp.Or(ar.records.Seen(), ar.records.Remembered(), &registry.Snapshot{}).Archives[a.Archive]
	if !exists {
		return nil, fmt.Errorf("%w %s: add it with tandem archive add", errNoArchive, a.Archive)
	}
	key := a.Archive + " " + a.AsOf.String()
	ar.mu.Lock()
	defer ar.mu.Unlock()
	if l := ar.lines[key]; l != nil && l.record == r {
		return l, nil
	}
	plain, _ := registry.ChangeSecrets(r, ar.records.OpenSecret) // open reports it
	opened, err := open(plain, a.AsOf)
	if err != nil {
		return nil, err
	}
	ar.lines[key] = &line{record: r, opened: opened, sweeps: semaphore.NewWeighted(filedisk.Sweeps)}
	return ar.lines[key], nil
}

var errNoArchive = errors.New("the cluster has no archive")

// tendEvery is the time between two attempts to renew or release a hold.
const tendEvery = time.Hour

// KeepHolds renews the holds of the arrivals, and ends those that are over.
func (ar *Arrivals) KeepHolds(ctx context.Context) (failed error) {
	for _, a := range ar.list() {
		over, err := ar.isOver(ctx, a)
		if err == nil && (over && !a.complete.Swap(true) || time.Since(a.tended) > tendEvery) {
			a.tended, err = time.Now(), ar.tend(archive.RetryFor(ctx, archive.ShortRetry), a, over)
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// isOver asks for the task first, because only that task can give the arrival a disk.
func (ar *Arrivals) isOver(ctx context.Context, a *arrival) (bool, error) {
	needed := func(s *registry.Snapshot) bool {
		_, runs := s.Task(a.Task)
		return runs || slices.ContainsFunc(slices.Collect(maps.Keys(a.Disks)), ar.local.DiskDir(a.VM).IsArriving)
	}
	if a.complete.Load() || needed(ar.records.Newest()) {
		return a.complete.Load(), nil
	}
	_, s, err := ar.records.Load(ctx)
	if err != nil || needed(s) || !slices.Contains(ar.list(), a) {
		return false, err
	}
	_, err = os.Stat(ar.file(a.Task)) // the drive with the disks is still there
	return err == nil, err
}

// tend renews or releases a hold. Earlier versions of objects need none, because pruning does not delete them.
func (ar *Arrivals) tend(ctx context.Context, a *arrival, over bool) error {
	switch l, err := ar.lineOf(a); {
	case !a.AsOf.IsZero(), over && errors.Is(err, errNoArchive):
	case err != nil:
		return err
	case !over:
		return l.opened.Of(a.Of).Hold(ctx, a.Hold)
	default:
		if err := l.opened.Of(a.Of).Release(ctx, a.Hold); err != nil {
			return fmt.Errorf("release the base that %s was restored from: %w", a.VM, err)
		}
	}
	if !over {
		return nil
	}
	return ar.forget(a.Task)
}

func (ar *Arrivals) forget(task string) error {
	ar.mu.Lock()
	delete(ar.all, task)
	ar.mu.Unlock()
	return os.Remove(ar.file(task))
}
