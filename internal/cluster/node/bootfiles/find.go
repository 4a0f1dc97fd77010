// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/bootload"
	"tandem/internal/host/nic"
	"tandem/internal/image"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
)

// Before a VM is made, every host is asked what it has under the names in the VM's spec.

// Finder finds what a VM boots, on this host and on the others.
type Finder struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	cache   *Cache
}

// NewFinder connects a Finder to the parts that it uses.
func NewFinder(lh *local.Host, rc *records.Records, ps *peers.Peers, cache *Cache) *Finder {
	return &Finder{local: lh, records: rc, peers: ps, cache: cache}
}

// The kinds of things that a VM boots.
const (
	KindImage    = "image"
	kindKernel   = "kernel"
	kindInitrd   = "initrd"
	kindFirmware = "firmware"
)

// BootItem is an image or a file that a spec names, and the field of Pins for its hash.
type BootItem struct {
	kind, name string
	Pin        *string
}

func (b BootItem) String() string { return b.kind + " " + b.name }

// BootItems lists what a spec names.
func BootItems(s vmspec.Spec, p *client.Pins) []BootItem {
	all := []BootItem{{KindImage, s.Image, &p.Image}, {kindKernel, s.Kernel, &p.Kernel}, {kindInitrd, s.Initrd, &p.Initrd}, {kindFirmware, s.Firmware, &p.Firmware},
		{kindDisc, s.Disc(0), &p.CDROM}, {kindSecondDisc, s.Disc(1), &p.SecondCDROM}}
	return slices.DeleteFunc(all, func(b BootItem) bool { return b.name == "" })
}

// bootRequest is the part of a spec that one host asks another about.
type bootRequest struct {
	Image    string       `json:"image,omitempty"`
	Kernel   string       `json:"kernel,omitempty"`
	Initrd   string       `json:"initrd,omitempty"`
	Firmware string       `json:"firmware,omitempty"`
	CDROM    string       `json:"cdrom,omitempty"`
	Second   string       `json:"second_cdrom,omitempty"`
	Network  string       `json:"network,omitempty"` // unused; release 0.11 sends it, and a request with an unknown field is refused
	Cards    []string     `json:"cards,omitempty"`
	Pins     *client.Pins `json:"pins,omitempty"`
	Keep     bool         `json:"keep,omitempty"`  // copy what is found into the boot cache
	Fetch    bool         `json:"fetch,omitempty"` // download x86-64 firmware that the host lacks
}

// BootRequestOf returns the part of a spec that hosts ask each other about.
func BootRequestOf(s vmspec.Spec) bootRequest {
	return bootRequest{Image: s.Image, Kernel: s.Kernel, Initrd: s.Initrd, Firmware: s.Firmware, CDROM: s.Disc(0), Second: s.Disc(1),
		Cards: s.Networks(), Pins: s.Pins}
}

func (q bootRequest) spec() vmspec.Spec {
	return vmspec.Spec{Image: q.Image, Kernel: q.Kernel, Initrd: q.Initrd, Firmware: q.Firmware, CDROM: q.CDROM, SecondCDROM: q.Second, Pins: q.Pins}
}

// found is what a host has under one name.
type found struct {
	Sum      string `json:"sha256,omitempty"`
	Arch     string `json:"arch,omitempty"`
	Seed     string `json:"seed,omitempty"`
	Append   string `json:"append,omitempty"`    // the image's part of the kernel command line
	DiskSize uint64 `json:"disk_size,omitempty"` // 0: the image's disk is not on this host
	DiskUsed uint64 `json:"disk_used,omitempty"`
	Problem  string `json:"problem,omitempty"` // why there is no Sum
	Absent   bool   `json:"absent,omitempty"`  // the problem is that nothing has the name

	Hardware  image.Hardware `json:"hardware,omitzero"`
	MoreDisks []uint64       `json:"more_disks,omitempty"` // bytes

	PCFirmware bool `json:"pc_firmware,omitempty"` // the file is UEFI or BIOS firmware, or the image boots through such a file
}

// Finding is one host's answer.
type Finding struct {
	Items  map[string]found `json:"items"`            // by kind
	Bridge string           `json:"bridge,omitempty"` // why the VM's bridge can't be used
	Route  datapath.Opinion `json:"route,omitzero"`   // of the VM's routed card

	host string
	err  error // why the host did not answer
}

// surveyTime is how long a host may take to hash and copy the boot files.
const surveyTime = 20 * time.Second

// Survey asks all hosts that run VMs. This host's answer comes first.
func (bf *Finder) Survey(ctx context.Context, s *registry.Snapshot, q bootRequest) []Finding {
	hosts := bf.records.VMHosts(s)
	list, timeout := make([]Finding, len(hosts)), surveyTime
	if q.CDROM != "" || q.Second != "" {
		timeout = discTime
	}
	var asking sync.WaitGroup
	for i, h := range hosts {
		asking.Go(func() {
			switch _, up := s.Alive[h.Name]; {
			case h.Name == bf.records.Self():
				list[i] = bf.findHere(q)
			case !up && time.Since(h.Joined) > surveyTime: // a host that has just joined may not have a heartbeat yet
				list[i].err = errors.New("the host is down")
			default:
				list[i].err = bf.peers.AskPeer(ctx, h, timeout, "POST", "images/find", q, &list[i])
			}
			list[i].host = h.Name
			nameStranger(api.Who(ctx).Scope, s, &list[i].Route)
		})
	}
	asking.Wait()
	return list
}

// FindForPeer answers another host's Survey.
func (bf *Finder) FindForPeer(_ context.Context, q bootRequest) (Finding, error) {
	return bf.findHere(q), nil
}

// findHere reports what this host has.
func (bf *Finder) findHere(q bootRequest) Finding {
	cards := nic.Cards(q.Cards)
	out := Finding{Items: map[string]found{}, Bridge: goodBridges{}.problem(bf.local.System, cards), Route: bf.vetRoute(cards)}
	for _, item := range BootItems(q.spec(), &client.Pins{}) {
		find := bf.findFile
		switch item.kind {
		case KindImage:
			find = bf.findImage
		case kindDisc, kindSecondDisc:
			find = bf.findDisc
		case kindFirmware:
			find = func(string, bool) (found, error) { return bf.findFirmware(q) }
		}
		f, err := find(item.name, q.Keep)
		if err != nil {
			f.Sum, f.Problem = "", err.Error()
		}
		out.Items[item.kind] = f
	}
	return out
}

// findImage verifies and describes an image of this host.
func (bf *Finder) findImage(name string, keep bool) (f found, err error) {
	dir, err := bf.local.ImageStore().Folder(name)
	if err != nil {
		return f, err
	}
	img, err := bf.local.ImageStore().OpenBoot(name)
	if err != nil {
		_, statErr := os.Stat(dir)
		return found{Absent: errors.Is(statErr, fs.ErrNotExist)}, err
	}
	f = found{Arch: string(img.Manifest.Arch()), Seed: img.Manifest.SeedSum(), Append: img.Append, PCFirmware: image.IsFirmwareFile(img.Firmware)}
	if f.Sum, err = image.ManifestSum(dir); err != nil {
		return f, err
	}
	if st, err := os.Stat(image.DiskPath(dir)); err == nil && st.Mode().IsRegular() && img.Manifest.DiskSize > 0 {
		f.DiskSize, f.DiskUsed = uint64(st.Size()), local.UsedBytes(st)
	}
	if err := f.findHardware(img); err != nil {
		return f, err
	}
	if keep {
		_, err = bf.cache.CacheBootFiles(vmspec.Spec{Image: name, Pins: &client.Pins{Image: f.Sum}}, nil)
	}
	return f, err
}

// findFile describes a kernel, an initrd or firmware of this host.
func (bf *Finder) findFile(path string, keep bool) (found, error) {
	file, err := bf.local.Account.Open(path)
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
	loaded, err := bootload.Load(context.Background(), bootload.Request{Kernel: b, RAM: catalog.MaxRAM})
	if err != nil && !loaded.KernelFailed { // the file may also be firmware or an initrd
		return found{}, err
	}
	f := found{Sum: fmt.Sprintf("%x", sha256.Sum256(b)), Arch: loaded.Arch.String()}
	if !keep {
		return f, nil
	}
	return f, bf.cache.cacheFile(f.Sum, func(put func(io.Reader) error) error { return put(bytes.NewReader(b)) })
}

// CheckBootFits refuses memory that the VM's kernel and initrd do not fit into. checked is false
// if this host can't tell, because it lacks the files or they are damaged.
func (bf *Finder) CheckBootFits(spec vmspec.Spec) (checked bool, err error) {
	if spec.Image != "" {
		img, err := image.Store{Dir: bf.local.Images}.OpenBoot(spec.Image)
		if err != nil {
			return false, nil
		}
		if spec.Firmware == "" && spec.Kernel == "" {
			spec.Firmware = img.Firmware
		}
		spec.Kernel, spec.Initrd = cmp.Or(spec.Kernel, img.Kernel), cmp.Or(spec.Initrd, img.Initrd)
	}
	firmware, err1 := readBootFile(spec.Firmware)
	kernel, err2 := readBootFile(spec.Kernel)
	initrd, err3 := readBootFile(spec.Initrd)
	if errors.Join(err1, err2, err3) != nil {
		return false, nil
	}
	files := bootload.Request{Firmware: firmware, Kernel: kernel, Initrd: initrd, RAM: uint64(spec.Memory)}
	_, tooSmall := bootload.Load(context.Background(), files)
	if tooSmall == nil {
		return true, nil
	}
	files.RAM = catalog.MaxRAM
	if _, err := bootload.Load(context.Background(), files); err != nil { // no size would help
		return false, nil
	}
	return true, api.Refuse("the VM could not boot: %s", tooSmall)
}

// readBootFile reads a kernel, an initrd or firmware. It returns nil for an empty path.
func readBootFile(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() || st.Size() > core.MaxBootBytes {
		return nil, fmt.Errorf("%s is not a file that can be booted", path)
	}
	return os.ReadFile(path)
}
