// SPDX-License-Identifier: Apache-2.0

package node

import (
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

	"tandem/host"
	"tandem/image"
	"tandem/machine/core"
	"tandem/registry"
)

// Every host keeps the pinned boot files of every VM in STATE/boot, from the moment the VM is
// made: the host that had the image may be the one that fails. Files are fetched in the background,
// from this host's own images and paths if their hashes match, or else from other hosts.

const (
	bootDir       = "boot"
	maxFetchPause = 15 * time.Second // between attempts
	sweepEvery    = 5 * time.Minute
)

// bootFiles is what the daemon knows about its boot cache. The zero value is ready to use.
type bootFiles struct {
	mu      sync.Mutex
	fetches map[registry.Pins]*fetch
	unused  map[string]bool   // entries that no VM needed at the last sweep
	lacks   map[string]string // Alive.Lacks; replaced, never changed
	swept   time.Time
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

func (n *Node) bootCache() image.BootCache {
	return image.BootCache{Dir: filepath.Join(n.opt.State, bootDir), Limit: core.MaxBootBytes}
}

// bootState says how far this host is with a VM's boot files.
type bootState struct {
	ready   bool
	running <-chan struct{} // nil unless they are being fetched
	err     error           // of the last attempt
}

// needBootFiles returns the state of a spec's boot files, and starts fetching them if they are
// missing. It does not wait.
func (n *Node) needBootFiles(ctx context.Context, s *registry.Snapshot, spec registry.Spec) bootState {
	if spec.Pins == nil {
		return bootState{ready: true}
	}
	b := &n.bootFiles
	b.mu.Lock()
	defer b.mu.Unlock()
	f := b.fetches[*spec.Pins]
	if f == nil {
		f = &fetch{}
		if b.fetches == nil {
			b.fetches = map[registry.Pins]*fetch{}
		}
		b.fetches[*spec.Pins] = f
	}
	if f.intact() {
		return bootState{ready: true}
	}
	if f.running == nil && time.Now().After(f.retry) {
		peers := n.peersUp(s)
		if n.later(ctx, func(ctx context.Context) { n.runFetch(ctx, f, spec, peers) }) == nil {
			f.running = make(chan struct{})
		}
	}
	return bootState{running: f.running, err: f.err}
}

func (n *Node) runFetch(ctx context.Context, f *fetch, spec registry.Spec, peers []registry.Node) {
	verified, err := n.cacheBootFiles(spec, func(sum string, put func(io.Reader) error) error { return n.download(ctx, peers, sum, put) })
	n.bootFiles.mu.Lock()
	f.verified, f.err = verified, err
	if err == nil {
		f.pause = 0
	} else {
		f.pause = min(2*f.pause+time.Second, maxFetchPause)
	}
	f.retry = time.Now().Add(f.pause)
	close(f.running)
	f.running = nil
	n.bootFiles.mu.Unlock()
	n.kick()
}

// cacheBootFiles puts all pinned files of a spec into the cache and returns them as they were verified.
// download gets a file that this host lacks; it may be nil.
func (n *Node) cacheBootFiles(spec registry.Spec, download func(sum string, put func(io.Reader) error) error) (map[string]fs.FileInfo, error) {
	if err := checkPins(spec.Pins); err != nil {
		return nil, err
	}
	cache, verified := n.bootCache(), map[string]fs.FileInfo{}
	getInto := func(cache image.BootCache, what, sum, path string, open func(string) (*os.File, error)) error {
		err := n.cacheIn(cache, sum, func(put func(io.Reader) error) error {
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
	for _, item := range bootItems(spec, &pins) {
		var err error
		switch {
		case *item.pin == "":
		case item.kind == kindImage:
			if err = n.cacheImage(item, get); err == nil {
				path := image.ManifestPath(cache.ImageDir(*item.pin))
				verified[path], err = os.Stat(path)
			}
		case item.kind == kindDisc:
			err = getInto(n.discCache(), item.String(), *item.pin, item.name, n.account.open)
		default:
			err = get(item.String(), *item.pin, item.name, n.account.open)
		}
		if err != nil {
			return nil, err
		}
	}
	if pins.Seed != "" { // it is the image's, unless the VM was pinned to another image while it ran
		if err := get("cloud-init seed", pins.Seed, "", openRegular); err != nil {
			return nil, err
		}
	}
	return verified, nil
}

// cacheImage gets an image's manifest, and then the files that it lists.
func (n *Node) cacheImage(item bootItem, get func(what, sum, path string, open func(string) (*os.File, error)) error) error {
	dir, err := n.images().Folder(item.name)
	if err != nil {
		return err
	}
	if err := get(item.String(), *item.pin, image.ManifestPath(dir), openRegular); err != nil {
		return err
	}
	files, err := n.bootCache().Files(*item.pin)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := get(name+" of the "+item.String(), files[name], filepath.Join(dir, name), openRegular); err != nil {
			return err
		}
	}
	return n.bootCache().Link(*item.pin)
}

// openRegular opens a regular file with the daemon's own rights.
func openRegular(path string) (*os.File, error) { return (*account)(nil).open(path) }

// cacheFile makes sure that the cache has an intact file with a hash. If it has none, source must
// pass the content to put.
func (n *Node) cacheFile(sum string, source func(put func(io.Reader) error) error) error {
	return n.cacheIn(n.bootCache(), sum, source)
}

func (n *Node) cacheIn(cache image.BootCache, sum string, source func(put func(io.Reader) error) error) error {
	n.bootFiles.mu.Lock()
	delete(n.bootFiles.unused, sum)
	n.bootFiles.mu.Unlock()
	if err := n.makeCache(cache); err != nil {
		return err
	}
	if cache.Has(sum) {
		return nil
	}
	return source(func(r io.Reader) error { return host.Why(cache.Put(sum, r)) })
}

func (n *Node) makeCache(cache image.BootCache) error {
	err := os.MkdirAll(cache.Dir, 0o700)
	if a := n.account; a != nil && err == nil { // replicas read the files; a seed may hold secrets, so others don't
		err = errors.Join(os.Chown(cache.Dir, 0, int(a.gid)), os.Chmod(cache.Dir, 0o750))
	}
	return err
}

// tendBootFiles fetches the boot files of all VMs, notes which VMs this host can't run, and
// removes files that no VM needs. The loop calls it.
func (n *Node) tendBootFiles(ctx context.Context, s *registry.Snapshot, now time.Time) {
	lacks, bridges := map[string]string{}, map[string]string{}
	for _, v := range s.VMs {
		cards := fmt.Sprintf("%q", v.Spec.Networks())
		if _, checked := bridges[cards]; !checked {
			bridges[cards] = bridgeProblem(v.Spec.Networks()...)
		}
		if err := n.needBootFiles(ctx, s, v.Spec).err; err != nil {
			lacks[v.Name] = fmt.Sprintf("the host lacks %.300v; put the same files on any host, or choose others with 'tandem image pin %s'", err, v.Name)
		} else if problem := bridges[cards]; problem != "" {
			lacks[v.Name] = problem
		}
	}
	b := &n.bootFiles
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lacks = lacks
	if now.Sub(b.swept) >= sweepEvery {
		b.swept = now
		if err := b.sweep(n.bootCache(), n.withSnapshotVMs(s.VMs)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			n.opt.Log.Warn("unused boot files could not be removed", "err", err)
		}
	}
}

// sweep removes what no VM needed at this sweep and at the one before. So the files of a VM that is
// about to be made stay.
func (b *bootFiles) sweep(cache image.BootCache, vms []registry.VM) error {
	needed, pinned := map[string]bool{}, map[registry.Pins]bool{}
	for _, v := range vms {
		p := v.Spec.Pins
		if p == nil {
			continue
		}
		pinned[*p] = true
		files, _ := cache.Files(p.Image) // none if the manifest is not here yet
		for _, sum := range slices.AppendSeq([]string{p.Image, p.Kernel, p.Initrd, p.Firmware, p.CDROM, p.Seed}, maps.Values(files)) {
			needed[sum] = true
		}
	}
	maps.DeleteFunc(b.fetches, func(p registry.Pins, f *fetch) bool { return !pinned[p] && f.running == nil })
	before := b.unused
	b.unused = map[string]bool{}
	keep := func(sum string) bool {
		if !needed[sum] {
			b.unused[sum] = true
		}
		return needed[sum] || !before[sum]
	}
	if err := discCacheBeside(cache).Sweep(keep); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cache.Sweep(keep)
}

// lacking returns why this host can't run some VMs, by VM.
func (b *bootFiles) lacking() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lacks
}

// pinnedSpec returns a spec whose image and files are those in the boot cache.
func (n *Node) pinnedSpec(s registry.Spec) registry.Spec {
	if s.Pins == nil {
		return s
	}
	cache := n.bootCache()
	if s.Pins.Image != "" {
		s.Image = cache.ImageDir(s.Pins.Image)
	}
	if s.Pins.CDROM != "" {
		s.CDROM = n.discCache().Path(s.Pins.CDROM)
	}
	for path, sum := range map[*string]string{&s.Kernel: s.Pins.Kernel, &s.Initrd: s.Pins.Initrd, &s.Firmware: s.Pins.Firmware} {
		if sum != "" {
			*path = cache.Path(sum)
		}
	}
	return s
}

// seedPath returns the file with a spec's cloud-init seed, or "".
func (n *Node) seedPath(s registry.Spec) string {
	if s.Pins == nil || s.Pins.Seed == "" {
		return ""
	}
	return n.bootCache().Path(s.Pins.Seed)
}
