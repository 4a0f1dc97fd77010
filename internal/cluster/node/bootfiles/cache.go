// SPDX-License-Identifier: Apache-2.0

// Package bootfiles finds what a VM boots, pins it by hash, and keeps a copy of it on every host.
//
// # Why are boot files pinned by hash?
//
// A name can mean different images on two hosts, or on two days. Copying by name could overwrite somebody's work, and
// booting by name could start a kernel that does not match the disk. All hosts fetch the files when the VM is created,
// because the host that has the image may be the one that fails. The image's disk is not pinned, because tandem run
// writes to it and the cluster needs it only once.
//
// # Why does each host have its own copy of an ISO image?
//
// A copy on every host needs no shared storage, and survives the host that had the file. Images are kept apart from the
// boot files, because a sandboxed replica must be allowed the whole directory at its start, and the boot files include
// other VMs' cloud-init seeds. If an image is missing at a failover, the guest gets read errors: a lost disc must not
// keep a VM down.
//
// # Why does the daemon refuse a kernel that the replicas' user cannot read?
//
// The daemon runs as root, and copies the file to where replicas can read it. Without the check, an API token could
// hand any file on a host to a guest as its initrd.
package bootfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
	"tandem/internal/image"
	"tandem/internal/machine/core"
)

// Every host keeps the pinned boot files of every VM in STATE/boot, from the moment the VM is
// made: the host that had the image may be the one that fails. Files are fetched in the background,
// from this host's own images and paths if their hashes match, or else from other hosts.

const (
	bootDir       = "boot"
	maxFetchPause = 15 * time.Second // between attempts
	sweepEvery    = 5 * time.Minute
)

// Cache is this host's boot cache, and what the daemon knows about it.
type Cache struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	tasks   *tasks.Runner // lists the copies that take long; it may be nil

	mu      sync.Mutex
	fetches map[client.Pins]*fetch
	unused  map[string]bool   // entries that no VM needed at the last sweep
	lacks   map[string]string // Alive.Lacks; replaced, never changed
	swept   time.Time
}

// NewCache connects a Cache to the parts that it uses.
func NewCache(lh *local.Host, rc *records.Records, ps *peers.Peers, rn *tasks.Runner) *Cache {
	return &Cache{local: lh, records: rc, peers: ps, tasks: rn, fetches: map[client.Pins]*fetch{}}
}

// fetch is the state of the files of one set of pins.
type fetch struct {
	running  chan struct{}          // closed when the attempt ends; nil between attempts
	verified map[string]fs.FileInfo // by path, as the files were when they were verified
	err      error                  // of the last attempt
	pause    time.Duration
	retry    time.Time
}

// intact reports whether all files were verified and have not changed since.
func (f *fetch) intact() bool {
	for path, was := range f.verified {
		is, err := os.Stat(path)
		if err != nil || !os.SameFile(is, was) || is.Size() != was.Size() || !is.ModTime().Equal(was.ModTime()) {
			return false
		}
	}
	return f.verified != nil
}

// BootCache returns the directory in which this host keeps pinned boot files.
func (bc *Cache) BootCache() image.BootCache {
	return image.BootCache{Dir: filepath.Join(bc.local.State, bootDir), Limit: core.MaxBootBytes}
}

// bootState says how far this host is with a VM's boot files.
type bootState struct {
	Ready   bool
	running <-chan struct{} // nil unless they are being fetched
	err     error           // of the last attempt
}

// NeedBootFiles returns the state of a spec's boot files, and starts fetching them if they are
// missing. It does not wait.
func (bc *Cache) NeedBootFiles(ctx context.Context, s *registry.Snapshot, spec vmspec.Spec) bootState {
	if spec.Pins == nil {
		return bootState{Ready: true}
	}
	bc.mu.Lock()
	defer bc.mu.Unlock()
	f := bc.fetches[*spec.Pins]
	if f == nil {
		f = &fetch{}
		bc.fetches[*spec.Pins] = f
	}
	if f.intact() {
		return bootState{Ready: true}
	}
	if f.running == nil && time.Now().After(f.retry) {
		peers := bc.records.PeersUp(s)
		if bc.local.Later(ctx, func(ctx context.Context) { bc.runFetch(ctx, f, spec, peers) }) == nil {
			f.running = make(chan struct{})
		}
	}
	return bootState{running: f.running, err: f.err}
}

func (bc *Cache) runFetch(ctx context.Context, f *fetch, spec vmspec.Spec, peers []client.Node) {
	verified, err := bc.fetchFiles(ctx, spec, peers)
	bc.mu.Lock()
	f.verified, f.err = verified, err
	if err == nil {
		f.pause = 0
	} else {
		f.pause = min(2*f.pause+time.Second, maxFetchPause)
	}
	f.retry = time.Now().Add(f.pause)
	close(f.running)
	f.running = nil
	bc.mu.Unlock()
	bc.local.Kick()
}

// fetchFiles runs CacheBootFiles as a task, and downloads missing files from the given peers.
func (bc *Cache) fetchFiles(ctx context.Context, spec vmspec.Spec, peers []client.Node) (verified map[string]fs.FileInfo, err error) {
	do := func(ctx context.Context, _ func(client.Progress)) (err error) {
		verified, err = bc.CacheBootFiles(spec, func(sum string, put func(io.Reader) error) error { return bc.Download(ctx, peers, sum, put) })
		return err
	}
	if bc.tasks == nil {
		err = do(ctx, nil)
		return verified, err
	}
	what := cmp.Or(spec.Image, spec.Kernel, spec.CDROM, "the boot files")
	q := tasks.Request{Kind: client.TaskFileCopy, Text: "copy " + what + " to " + bc.records.Self() + ", and check it"}
	err = bc.tasks.Attend(api.WithGrant(ctx, api.Grant{}), q, do)
	return verified, err
}

// CacheBootFiles puts all pinned files of a spec into the cache and returns them as they were verified.
// download gets a file that this host lacks; it may be nil.
func (bc *Cache) CacheBootFiles(spec vmspec.Spec, download func(sum string, put func(io.Reader) error) error) (map[string]fs.FileInfo, error) {
	if err := CheckPins(spec.Pins); err != nil {
		return nil, err
	}
	cache, verified := bc.BootCache(), map[string]fs.FileInfo{}
	getInto := func(cache image.BootCache, what, sum, path string, open func(string) (*os.File, error)) error {
		err := bc.cacheIn(cache, sum, func(put func(io.Reader) error) error {
			f, err := open(path)
			if err == nil {
				err = put(f)
				f.Close()
			}
			if err != nil && download != nil {
				return download(sum, put)
			}
			return err
		})
		if err == nil {
			verified[cache.Path(sum)], err = os.Stat(cache.Path(sum))
		}
		if err != nil {
			return fmt.Errorf("the %s (SHA-256 %.12s): %w", what, sum, err)
		}
		return nil
	}
	get := func(what, sum, path string, open func(string) (*os.File, error)) error {
		return getInto(cache, what, sum, path, open)
	}
	pins := *spec.Pins
	for _, item := range BootItems(spec, &pins) {
		var err error
		switch {
		case *item.Pin == "":
		case item.kind == KindImage:
			err = bc.cacheImage(item, get)
			if err == nil {
				path := image.ManifestPath(cache.ImageDir(*item.Pin))
				verified[path], err = os.Stat(path)
			}
		case item.kind == kindDisc || item.kind == kindSecondDisc:
			err = getInto(bc.discCache(), item.String(), *item.Pin, item.name, bc.local.Account.Open)
		default:
			err = get(item.String(), *item.Pin, item.name, bc.local.Account.Open)
		}
		if err != nil {
			return nil, err
		}
	}
	if pins.Seed != "" { // The seed is usually one of the image's files, but not if the VM was pinned to another image while it ran.
		if err := get("cloud-init seed", pins.Seed, "", openRegular); err != nil {
			return nil, err
		}
	}
	return verified, nil
}

// cacheImage gets an image's manifest, and then the files that it lists.
func (bc *Cache) cacheImage(item BootItem, get func(what, sum, path string, open func(string) (*os.File, error)) error) error {
	dir, err := bc.local.ImageStore().Folder(item.name)
	if err != nil {
		return err
	}
	if err := get(item.String(), *item.Pin, image.ManifestPath(dir), openRegular); err != nil {
		return err
	}
	files, err := bc.BootCache().Files(*item.Pin)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := get(name+" of the "+item.String(), files[name], filepath.Join(dir, name), openRegular); err != nil {
			return err
		}
	}
	return bc.BootCache().Link(*item.Pin)
}

// openRegular opens a regular file with the daemon's own rights.
func openRegular(path string) (*os.File, error) { return (*local.Account)(nil).Open(path) }

// cacheFile makes sure that the cache has an intact file with a hash. If it has none, source must
// pass the content to put.
func (bc *Cache) cacheFile(sum string, source func(put func(io.Reader) error) error) error {
	return bc.cacheIn(bc.BootCache(), sum, source)
}

func (bc *Cache) cacheIn(cache image.BootCache, sum string, source func(put func(io.Reader) error) error) error {
	bc.mu.Lock()
	delete(bc.unused, sum)
	bc.mu.Unlock()
	if err := bc.makeCache(cache); err != nil {
		return err
	}
	if cache.Has(sum) {
		return nil
	}
	return source(func(r io.Reader) error { return host.Why(cache.Put(sum, r)) })
}

func (bc *Cache) makeCache(cache image.BootCache) error {
	err := os.MkdirAll(cache.Dir, 0o700)
	if a := bc.local.Account; a != nil && err == nil { // replicas read the files; a seed may hold secrets, so others don't
		err = errors.Join(os.Chown(cache.Dir, 0, int(a.Gid)), os.Chmod(cache.Dir, 0o750))
	}
	return err
}

// Update fetches the boot files of all VMs, notes which VMs this host can't run, and
// removes files that no VM needs.
func (bc *Cache) Update(ctx context.Context, s *registry.Snapshot, now time.Time, withSnapshotVMs func([]registry.VM) []registry.VM) {
	lacks, bridges := map[string]string{}, goodBridges{}
	for _, v := range s.VMs {
		if err := bc.NeedBootFiles(ctx, s, v.Spec).err; err != nil {
			lacks[v.Name] = fmt.Sprintf("the host lacks %.300v; put the same files on any host, or choose others with 'tandem image pin %s'", err, v.Name)
		} else if problem := bridges.problem(bc.local.System, v.Spec.Cards); problem != "" {
			lacks[v.Name] = problem
		}
	}
	bc.mu.Lock()
	defer bc.mu.Unlock()
	bc.lacks = lacks
	if now.Sub(bc.swept) >= sweepEvery {
		bc.swept = now
		if err := bc.sweep(bc.BootCache(), withSnapshotVMs(s.VMs)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			bc.local.Log.Warn("unused boot files could not be removed", "err", err)
		}
	}
}

// sweep removes the files that no VM needed at this sweep or at the previous one. The delay protects the files of a VM that is
// about to be created.
func (bc *Cache) sweep(cache image.BootCache, vms []registry.VM) error {
	needed, pinned := map[string]bool{}, map[client.Pins]bool{}
	for _, v := range vms {
		p := v.Spec.Pins
		if p == nil {
			continue
		}
		pinned[*p] = true
		files, _ := cache.Files(p.Image) // none if the manifest is not here yet
		for _, sum := range slices.AppendSeq([]string{p.Image, p.Kernel, p.Initrd, p.Firmware, p.CDROM, p.SecondCDROM, p.Seed}, maps.Values(files)) {
			needed[sum] = true
		}
	}
	maps.DeleteFunc(bc.fetches, func(p client.Pins, f *fetch) bool { return !pinned[p] && f.running == nil })
	before := bc.unused
	bc.unused = map[string]bool{}
	keep := func(sum string) bool {
		if !needed[sum] {
			bc.unused[sum] = true
		}
		return needed[sum] || !before[sum]
	}
	if err := discCacheBeside(cache).Sweep(keep); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cache.Sweep(keep)
}

// Lacking returns why this host can't run some VMs, by VM.
func (bc *Cache) Lacking() map[string]string {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	return bc.lacks
}

// PinnedSpec returns a spec whose image and files are those in the boot cache.
func (bc *Cache) PinnedSpec(s vmspec.Spec) vmspec.Spec {
	if s.Pins == nil {
		return s
	}
	cache := bc.BootCache()
	if s.Pins.Image != "" {
		s.Image = cache.ImageDir(s.Pins.Image)
	}
	for drive, sum := range s.Pins.CDROMs() {
		if *sum != "" {
			*s.CDROMs()[drive] = bc.discCache().Path(*sum)
		}
	}
	for path, sum := range map[*string]string{&s.Kernel: s.Pins.Kernel, &s.Initrd: s.Pins.Initrd, &s.Firmware: s.Pins.Firmware} {
		if sum != "" {
			*path = cache.Path(sum)
		}
	}
	return s
}

// SeedPath returns the file with a spec's cloud-init seed, or "".
func (bc *Cache) SeedPath(s vmspec.Spec) string {
	if s.Pins == nil || s.Pins.Seed == "" {
		return ""
	}
	return bc.BootCache().Path(s.Pins.Seed)
}

// PinnedFiles returns the hashes of all files that pins stand for. The image's manifest must be in the cache.
func (bc *Cache) PinnedFiles(p client.Pins) ([]string, error) {
	sums := []string{p.Image, p.Kernel, p.Initrd, p.Firmware, p.Seed}
	if p.Image != "" {
		files, err := bc.BootCache().Files(p.Image)
		if err != nil {
			return nil, err
		}
		sums = slices.AppendSeq(sums, maps.Values(files))
	}
	slices.Sort(sums)
	return slices.DeleteFunc(slices.Compact(sums), func(sum string) bool { return sum == "" }), nil
}

// ImportBootFiles copies the pinned files from an unpacked stream to the boot cache, which checks
// their hashes. Each must be in the stream: it may not borrow the files of other VMs.
func (bc *Cache) ImportBootFiles(pins client.Pins, staging string) error {
	keep := func(sum string) error {
		f, err := os.Open(filepath.Join(staging, snapshot.BootPrefix+sum))
		if err != nil {
			return fmt.Errorf("the boot file %.12s is missing", sum)
		}
		defer f.Close()
		return bc.cacheFile(sum, func(put func(io.Reader) error) error { return put(f) })
	}
	var err error
	if pins.Image != "" { // The manifest comes first, because it lists the other files.
		err = keep(pins.Image)
	}
	var sums []string
	if err == nil {
		sums, err = bc.PinnedFiles(pins)
	}
	for i := 0; err == nil && i < len(sums); i++ {
		err = keep(sums[i])
	}
	if err != nil {
		return fmt.Errorf("%w has no usable boot files: %w; export it again", snapshot.ErrStream, err)
	}
	return nil
}
