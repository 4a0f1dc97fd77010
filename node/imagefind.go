// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"tandem/api"
	"tandem/host"
	"tandem/image"
	"tandem/machine"
	"tandem/machine/core"
	"tandem/machine/loader"
	"tandem/registry"
	"tandem/vmspec"
)

// Before a VM is made, every host is asked what it has under the names in the VM's spec.

// The kinds of things that a VM boots.
const (
	kindImage    = "image"
	kindKernel   = "kernel"
	kindInitrd   = "initrd"
	kindFirmware = "firmware"
)

// bootItem is an image or a file that a spec names, and the field of Pins for its hash.
type bootItem struct {
	kind, name string
	pin        *string
}

func (b bootItem) String() string { return b.kind + " " + b.name }

// bootItems lists what a spec names.
func bootItems(s registry.Spec, p *registry.Pins) []bootItem {
	all := []bootItem{{kindImage, s.Image, &p.Image}, {kindKernel, s.Kernel, &p.Kernel}, {kindInitrd, s.Initrd, &p.Initrd}, {kindFirmware, s.Firmware, &p.Firmware},
		{kindDisc, vmspec.Disc(s), &p.CDROM}}
	return slices.DeleteFunc(all, func(b bootItem) bool { return b.name == "" })
}

// bootRequest is the part of a spec that one host asks another about.
type bootRequest struct {
	Image    string         `json:"image,omitempty"`
	Kernel   string         `json:"kernel,omitempty"`
	Initrd   string         `json:"initrd,omitempty"`
	Firmware string         `json:"firmware,omitempty"`
	CDROM    string         `json:"cdrom,omitempty"`
	Network  string         `json:"network,omitempty"`
	Cards    []string       `json:"cards,omitempty"` // all cards, unless Network says everything; older daemons refuse the field
	Pins     *registry.Pins `json:"pins,omitempty"`
	Keep     bool           `json:"keep,omitempty"`  // copy what is found into the boot cache
	Fetch    bool           `json:"fetch,omitempty"` // download x86-64 firmware that the host lacks
}

func bootRequestOf(s registry.Spec) bootRequest {
	return bootRequest{Image: s.Image, Kernel: s.Kernel, Initrd: s.Initrd, Firmware: s.Firmware, CDROM: vmspec.Disc(s), Network: s.Network, Cards: newerCards(s), Pins: s.Pins}
}

func (q bootRequest) spec() registry.Spec {
	return registry.Spec{Image: q.Image, Kernel: q.Kernel, Initrd: q.Initrd, Firmware: q.Firmware, CDROM: q.CDROM, Network: q.Network, Pins: q.Pins}
}

// found is what a host has under one name.
type found struct {
	Sum      string `json:"sha256,omitempty"`
	Arch     string `json:"arch,omitempty"`
	Seed     string `json:"seed,omitempty"`
	DiskSize uint64 `json:"disk_size,omitempty"` // 0: the image's disk is not on this host
	DiskUsed uint64 `json:"disk_used,omitempty"`
	Problem  string `json:"problem,omitempty"` // why there is no Sum
	Absent   bool   `json:"absent,omitempty"`  // the problem is that nothing has the name

	Hardware  image.Hardware `json:"hardware,omitzero"`
	MoreDisks []uint64       `json:"more_disks,omitempty"` // bytes

	PCFirmware bool `json:"pc_firmware,omitempty"` // the file is UEFI or BIOS firmware, or the image boots through such a file
}

// finding is one host's answer.
type finding struct {
	Items  map[string]found `json:"items"`            // by kind
	Bridge string           `json:"bridge,omitempty"` // why the VM's bridge can't be used

	host string
	err  error // why the host did not answer
}

// surveyTime is how long a host may take to hash and copy the boot files.
const surveyTime = 20 * time.Second

// survey asks all hosts that run VMs. This host's answer comes first.
func (n *Node) survey(ctx context.Context, s *registry.Snapshot, q bootRequest) []finding {
	hosts := n.vmHosts(s)
	list, patience := make([]finding, len(hosts)), surveyTime
	if q.CDROM != "" {
		patience = discTime
	}
	var asking sync.WaitGroup
	for i, h := range hosts {
		asking.Go(func() {
			switch _, up := s.Alive[h.Name]; {
			case h.Name == n.set.Name:
				list[i] = n.findHere(q)
			case !up && time.Since(h.Joined) > surveyTime: // a host that has just joined may not have a heartbeat yet
				list[i].err = errors.New("the host is down")
			default:
				by := n.peerClient(h, patience)
				defer by.CloseIdleConnections()
				list[i].err = n.askPeer(ctx, by, h, "POST", "images/find", q, &list[i])
			}
			list[i].host = h.Name
		})
	}
	asking.Wait()
	return list
}

// vmHosts lists the members that are not witnesses, this host first.
func (n *Node) vmHosts(s *registry.Snapshot) (hosts []registry.Node) {
	for _, h := range s.Nodes {
		switch {
		case h.Witness:
		case h.Name == n.set.Name:
			hosts = slices.Insert(hosts, 0, h)
		default:
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (n *Node) postFindHere(r *http.Request) (any, error) {
	q, err := api.Read[bootRequest](r)
	if err != nil {
		return nil, err
	}
	return n.findHere(q), nil
}

// findHere reports what this host has.
func (n *Node) findHere(q bootRequest) finding {
	out := finding{Items: map[string]found{}, Bridge: bridgeProblem(append([]string{q.Network}, q.Cards...)...)}
	for _, item := range bootItems(q.spec(), &registry.Pins{}) {
		find := n.findFile
		switch item.kind {
		case kindImage:
			find = n.findImage
		case kindDisc:
			find = n.findDisc
		case kindFirmware:
			find = func(string, bool) (found, error) { return n.findFirmware(q) }
		}
		f, err := find(item.name, q.Keep)
		if err != nil {
			f.Sum, f.Problem = "", err.Error()
		}
		out.Items[item.kind] = f
	}
	return out
}

func (n *Node) images() image.Store { return image.Store{Dir: n.opt.Images} }

// findImage verifies and describes an image of this host.
func (n *Node) findImage(name string, keep bool) (f found, err error) {
	dir, err := n.images().Folder(name)
	if err != nil {
		return f, err
	}
	img, err := n.images().OpenBoot(name)
	if err != nil {
		_, statErr := os.Stat(dir)
		return found{Absent: errors.Is(statErr, fs.ErrNotExist)}, err
	}
	f = found{Arch: string(img.Manifest.Arch()), Seed: img.Manifest.SeedSum(), PCFirmware: image.IsFirmwareFile(img.Firmware)}
	if f.Sum, err = image.ManifestSum(dir); err != nil {
		return f, err
	}
	if st, err := os.Stat(image.DiskPath(dir)); err == nil && st.Mode().IsRegular() && img.Manifest.DiskSize > 0 {
		f.DiskSize, f.DiskUsed = uint64(st.Size()), usedBytes(st)
	}
	if err := f.findHardware(img); err != nil {
		return f, err
	}
	if keep {
		_, err = n.cacheBootFiles(registry.Spec{Image: name, Pins: &registry.Pins{Image: f.Sum}}, nil)
	}
	return f, err
}

// findFile describes a kernel, an initrd or firmware of this host.
func (n *Node) findFile(path string, keep bool) (found, error) {
	file, err := n.account.open(path)
	if err != nil {
		return found{Absent: errors.Is(err, fs.ErrNotExist)}, err
	}
	defer file.Close()
	if st, err := file.Stat(); err != nil || st.Size() > core.MaxBootBytes {
		return found{}, fmt.Errorf("%s is larger than the %d MiB that can be loaded", path, core.MaxBootBytes>>20)
	}
	b, err := io.ReadAll(io.LimitReader(file, core.MaxBootBytes))
	if err != nil {
		return found{}, err
	}
	arch, _, _ := loader.Linux(machine.MaxRAM, b, nil)
	f := found{Sum: fmt.Sprintf("%x", sha256.Sum256(b)), Arch: arch.String()}
	if keep {
		err = n.cacheFile(f.Sum, func(put func(io.Reader) error) error { return put(bytes.NewReader(b)) })
	}
	return f, err
}

// open opens a regular file that the account could read itself. The daemon must not lend its
// own rights to whoever names a file as a VM's initrd.
func (a *account) open(path string) (*os.File, error) {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, host.Why(err))
	}
	f, err := host.OpenPlain(target)
	if err != nil || a == nil {
		return f, err
	}
	st, err := f.Stat()
	if err == nil {
		err = a.passes(filepath.Dir(target))
	}
	if err == nil && !a.mayRead(st) {
		err = fmt.Errorf("replicas run as the user %s, which cannot read %s: make the file readable for that user", a.name, path)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (a *account) mayRead(st fs.FileInfo) bool {
	owner, ok := st.Sys().(*syscall.Stat_t)
	switch {
	case !ok:
		return false
	case owner.Uid == a.uid:
		return st.Mode()&0o400 != 0
	case owner.Gid == a.gid || slices.Contains(a.groups, owner.Gid):
		return st.Mode()&0o040 != 0
	}
	return st.Mode()&0o004 != 0
}
