// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/base/steady"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
	"tandem/internal/image"
	"tandem/internal/machine/cdrom"
)

// An ISO image is found, pinned and fetched as a kernel is (pin.go). It has a cache of its own,
// STATE/discs, because a replica with a CD-ROM drive may read that whole directory, and must not see
// the cloud-init seeds of other VMs.

const (
	kindDisc       = "ISO image"
	kindSecondDisc = "second ISO image"
	discDir        = "discs"

	discTime = 30 * time.Minute // how long a host may take to hash and copy an ISO image
)

// DiscSpec returns a spec that names nothing but an ISO image.
func DiscSpec(file, sum string) vmspec.Spec {
	return vmspec.Spec{CDROM: file, Pins: &client.Pins{CDROM: sum}}
}

// PinDisc finds an ISO image on any host, and returns its hash. The hash is empty for an empty drive.
func (bf *Finder) PinDisc(ctx context.Context, s *registry.Snapshot, file string) (string, error) {
	if file == "" || file == client.EmptyDrive {
		return "", nil
	}
	f, err := choose(BootItem{kind: kindDisc, name: file}, bf.Survey(ctx, s, bootRequest{CDROM: file, Keep: true}), bf.records.Self())
	if err != nil {
		return "", api.Refuse("%w", err)
	}
	return f.Sum, CheckPins(&client.Pins{CDROM: f.Sum})
}

// SpreadDisc returns once the hosts of a VM's copies have an ISO image. The other hosts fetch it when the VM's record names it.
func (bc *Cache) SpreadDisc(ctx context.Context, s *registry.Snapshot, vm string, spec vmspec.Spec) error {
	hosts := bc.records.VMHosts(s)
	errs := make([]error, len(hosts))
	var asking sync.WaitGroup
	for i, h := range hosts {
		if _, up := s.Alive[h.Name]; !up || !s.Copies[vm][h.Name].Alive {
			continue
		}
		asking.Go(func() {
			if err := bc.fetchDiscAt(ctx, s, h, spec); err != nil {
				errs[i] = api.Refuse("%s could not get the image, so the disc was not changed: %w", h.Name, err)
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

func (bc *Cache) fetchDiscAt(ctx context.Context, s *registry.Snapshot, h client.Node, spec vmspec.Spec) error {
	if h.Name == bc.records.Self() {
		return bc.fetchDisc(ctx, s, spec)
	}
	return bc.peers.AskPeer(ctx, h, discTime, "POST", "images/disc", BootRequestOf(spec), nil)
}

// FetchDiscForPeer fetches an ISO image because another host has asked for that.
func (bc *Cache) FetchDiscForPeer(ctx context.Context, q bootRequest) (struct{}, error) {
	_, s, err := bc.records.Load(ctx)
	if err != nil {
		return struct{}{}, err
	}
	if q.Pins == nil {
		return struct{}{}, api.Refuse("the request has no hash of an image")
	}
	return struct{}{}, bc.fetchDisc(ctx, s, DiscSpec(q.CDROM, q.Pins.CDROM))
}

func (bc *Cache) fetchDisc(ctx context.Context, s *registry.Snapshot, spec vmspec.Spec) error {
	_, err := bc.fetchFiles(ctx, spec, bc.records.PeersUp(s))
	return err
}

// discCacheBeside returns the cache of ISO images that belongs to a boot cache.
func discCacheBeside(boot image.BootCache) image.BootCache {
	return image.BootCache{Dir: filepath.Join(filepath.Dir(boot.Dir), discDir), Limit: cdrom.MaxCapacity}
}

func (bc *Cache) discCache() image.BootCache { return discCacheBeside(bc.BootCache()) }

// findDisc describes an ISO image of this host.
func (bf *Finder) findDisc(path string, keep bool) (found, error) {
	file, err := bf.local.Account.Open(path)
	if err != nil {
		return found{Absent: errors.Is(err, fs.ErrNotExist)}, err
	}
	defer file.Close()
	before, unknown := file.Stat()
	size, err := site.DiscSize(file)
	if err = cmp.Or(unknown, err); err != nil {
		return found{}, err
	}
	whole := func() io.Reader { return io.NewSectionReader(file, 0, int64(size)) }
	h := sha256.New()
	if _, err := io.Copy(h, whole()); err != nil {
		return found{}, err
	}
	f := found{Sum: fmt.Sprintf("%x", h.Sum(nil))}
	if keep {
		err = bf.cache.cacheIn(bf.cache.discCache(), f.Sum, func(put func(io.Reader) error) error { return put(whole()) })
	}
	// The two reads agree although a download adds to the file.
	if after, unknown := file.Stat(); unknown == nil && steady.VersionOf(after) != steady.VersionOf(before) {
		err = fmt.Errorf("%w: wait until the file is complete, and try again", steady.Changed(path))
	}
	return f, err
}

// DiscFlags tell a replica where the images for its CD-ROM drive are, if it has one.
func (bc *Cache) DiscFlags(s vmspec.Spec) ([]string, error) {
	if s.CDROM == "" {
		return nil, nil
	}
	return []string{"--cdrom-dir", bc.discCache().Dir}, bc.makeCache(bc.discCache()) // a confined replica would not see a directory that is made later
}
