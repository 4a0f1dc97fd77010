// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"tandem/api"
	"tandem/host/site"
	"tandem/image"
	"tandem/machine/cdrom"
	"tandem/registry"
	"tandem/vmspec"
)

// An ISO image is found, pinned and fetched as a kernel is (imagepin.go). It has a cache of its own,
// STATE/discs, because a replica with a CD-ROM drive may read that whole directory, and must not see
// the cloud-init seeds of other VMs.

const (
	kindDisc = "ISO image"
	discDir  = "discs"

	discTime = 30 * time.Minute // that a host may take to hash and copy an image
)

// InsertRequest puts an ISO image into a VM's CD-ROM drive.
type InsertRequest struct {
	File string `json:"file"` // an absolute path; one host must have it
}

// InsertDisc asks for that.
func (c *Client) InsertDisc(ctx context.Context, vm string, q InsertRequest) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(vm)+"/cdrom", q, nil)
}

// EjectDisc empties a VM's CD-ROM drive.
func (c *Client) EjectDisc(ctx context.Context, vm string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(vm)+"/cdrom", nil, nil)
}

func (n *Node) putCDROM(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[InsertRequest](n, r)
	if err != nil {
		return nil, err
	}
	if !filepath.IsAbs(q.File) {
		return nil, refuse("%.200q is not an absolute path: give the path of an ISO image on one of the hosts", q.File)
	}
	return n.changeDisc(r, s, v, q.File)
}

func (n *Node) deleteCDROM(r *http.Request) (any, error) {
	_, s, v, err := n.lookVM(r)
	if err != nil {
		return nil, err
	}
	return n.changeDisc(r, s, v, registry.EmptyDrive)
}

// changeDisc changes the disc in the running VM, and then in its record.
func (n *Node) changeDisc(r *http.Request, s *registry.Snapshot, v registry.VM, file string) (any, error) {
	if v.Spec.CDROM == "" {
		return nil, refuse("%s has no CD-ROM drive: shut it down, and add one with 'tandem set %s --cdrom empty'", v.Name, v.Name)
	}
	v.Spec.CDROM = file
	sum, err := n.pinDisc(r.Context(), s, v.Spec)
	if err == nil && sum != "" {
		err = n.spreadDisc(r.Context(), s, v.Name, discSpec(file, sum))
	}
	if err == nil { // the copying may have taken long
		_, s, v, err = n.lookVM(r)
	}
	if err != nil {
		return nil, err
	}
	if there(instanceOf(s, v).Primary) {
		o := order{name: "insert", disk: sum}
		if sum == "" {
			o.name = "eject"
		}
		if err := n.give(r, o); err != nil {
			return nil, err
		}
	}
	return n.rewrite(r.Context(), v.Name, func(s *registry.Spec) { putDisc(s, file, sum) })
}

// setDisc checks what tandem set has done to the CD-ROM drive and the boot order, and pins a new image.
func (n *Node) setDisc(r *http.Request, s *registry.Snapshot, v *registry.VM, was registry.Spec) error {
	if err := vmspec.CheckWithoutPCFirmware(v.Spec); err != nil && !bootsPCFirmware(v.Spec) {
		return refuse("%s does not boot through UEFI or BIOS firmware, so it has no CD-ROM drive and no boot order: create the VM with --firmware uefi or bios", v.Name)
	}
	if v.Spec.CDROM == was.CDROM {
		return nil
	}
	if vmspec.Disc(v.Spec) != "" {
		if err := api.Need(r, api.Admin); err != nil { // the guest gets to read a file of a host
			return err
		}
	}
	sum, err := n.pinDisc(r.Context(), s, v.Spec)
	putDisc(&v.Spec, v.Spec.CDROM, sum)
	return err
}

// putDisc records what a VM's CD-ROM drive holds. Other copies of the record keep their pins.
func putDisc(s *registry.Spec, file, sum string) {
	if s.CDROM = file; s.Pins != nil {
		pins := *s.Pins
		pins.CDROM, s.Pins = sum, &pins
	}
}

// dropDisc empties the CD-ROM drive of a spec, if it has one.
func dropDisc(s *registry.Spec) {
	if s.CDROM != "" {
		putDisc(s, registry.EmptyDrive, "")
	}
}

// discSpec is a spec that names nothing but an image.
func discSpec(file, sum string) registry.Spec {
	return registry.Spec{CDROM: file, Pins: &registry.Pins{CDROM: sum}}
}

// pinDisc finds the image in a VM's spec on any host, and returns its hash. That is empty if there is no image.
func (n *Node) pinDisc(ctx context.Context, s *registry.Snapshot, spec registry.Spec) (string, error) {
	file := vmspec.Disc(spec)
	if file == "" {
		return "", nil
	}
	f, err := choose(bootItem{kind: kindDisc, name: file}, n.survey(ctx, s, bootRequest{CDROM: file, Keep: true}), n.set.Name)
	if err != nil {
		return "", refuse("%w", err)
	}
	return f.Sum, checkPins(&registry.Pins{CDROM: f.Sum})
}

// spreadDisc returns when the hosts of a VM's copies have an image. The others fetch it once the record names it.
func (n *Node) spreadDisc(ctx context.Context, s *registry.Snapshot, vm string, spec registry.Spec) error {
	hosts := n.vmHosts(s)
	errs := make([]error, len(hosts))
	var asking sync.WaitGroup
	for i, h := range hosts {
		if _, up := s.Alive[h.Name]; !up || !s.Copies[vm][h.Name].Alive {
			continue
		}
		asking.Go(func() {
			if err := n.fetchDiscAt(ctx, s, h, spec); err != nil {
				errs[i] = refuse("%s could not get the image, so the disc was not changed: %w", h.Name, err)
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

func (n *Node) fetchDiscAt(ctx context.Context, s *registry.Snapshot, h registry.Node, spec registry.Spec) error {
	if h.Name == n.set.Name {
		return n.fetchDisc(ctx, s, spec)
	}
	by := n.peerClient(h, discTime)
	defer by.CloseIdleConnections()
	return n.askPeer(ctx, by, h, "POST", "images/disc", bootRequestOf(spec), nil)
}

func (n *Node) postDiscHere(r *http.Request) (any, error) {
	q, err := api.Read[bootRequest](r)
	if err != nil {
		return nil, err
	}
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	if q.Pins == nil {
		return nil, refuse("the request has no hash of an image")
	}
	return struct{}{}, n.fetchDisc(r.Context(), s, discSpec(q.CDROM, q.Pins.CDROM))
}

func (n *Node) fetchDisc(ctx context.Context, s *registry.Snapshot, spec registry.Spec) error {
	_, err := n.cacheBootFiles(spec, func(sum string, put func(io.Reader) error) error { return n.download(ctx, n.peersUp(s), sum, put) })
	return err
}

// discCacheBeside returns the cache of ISO images that belongs to a boot cache.
func discCacheBeside(boot image.BootCache) image.BootCache {
	return image.BootCache{Dir: filepath.Join(filepath.Dir(boot.Dir), discDir), Limit: cdrom.MaxCapacity}
}

func (n *Node) discCache() image.BootCache { return discCacheBeside(n.bootCache()) }

// findDisc describes an ISO image of this host.
func (n *Node) findDisc(path string, keep bool) (found, error) {
	file, err := n.account.open(path)
	if err != nil {
		return found{Absent: errors.Is(err, fs.ErrNotExist)}, err
	}
	defer file.Close()
	size, err := site.DiscSize(file)
	if err != nil {
		return found{}, err
	}
	whole := func() io.Reader { return io.NewSectionReader(file, 0, int64(size)) }
	h := sha256.New()
	if _, err := io.Copy(h, whole()); err != nil {
		return found{}, err
	}
	f := found{Sum: fmt.Sprintf("%x", h.Sum(nil))}
	if keep {
		err = n.cacheIn(n.discCache(), f.Sum, func(put func(io.Reader) error) error { return put(whole()) })
	}
	return f, err
}

// discFlags tell a replica where the images for its CD-ROM drive are, if it has one.
func (n *Node) discFlags(s registry.Spec) ([]string, error) {
	if s.CDROM == "" {
		return nil, nil
	}
	return []string{"--cdrom-dir", n.discCache().Dir}, n.makeCache(n.discCache()) // a confined replica would not see a directory that is made later
}
