// SPDX-License-Identifier: Apache-2.0

// Package boot reads what a PC's disk would start by itself: the kernel, initrd and command line that its own
// boot loader chooses.
//
//	disk ─► partitions, logical volumes ─► file systems ─┬─► systemd-boot's entries
//	                                                     ├─► GRUB's configuration, which is run
//	                                                     └─► extlinux.conf
//
// A guest that updates its kernel has changed these files, so they are read at every power-on. The disk is the
// guest's and may be hostile: reads are bounded, GRUB's scripts too, and nothing is written. Entries that count for
// one start only (grub-reboot) are therefore passed over, and journals are not replayed, as boot loaders don't.
//
// Sources: the GRUB manual; the Boot Loader Specification and loader.conf(5); SYSLINUX's documentation.
//
// # Why is GRUB's configuration executed instead of searched?
//
// It is a script. Saved entries, fallbacks and submenus depend on variables and conditions, so a search could boot a
// different kernel than the machine itself would. Where tandem chooses the kernel itself, on RISC-V disks and on disks
// without a usable boot entry, the same parsers look up that kernel's first entry instead, because the boot loader
// might never reach it.
package boot

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"tandem/internal/base/unpack"
)

// Entry is what starts.
type Entry struct {
	Title  string
	From   string // the file that says so, and where it is
	Kernel []byte // as the disk has it
	Initrd []byte // nil if there is none
	Args   string // kernel command line, as the disk has it
	Root   *Root  // of the system that starts; nil if it can't be read
	Caveat string // why the disk's own boot loader might start something else; empty if there is no reason

	Disk string // what Linux calls the first disk in tandem's machine; empty means vda
}

// ErrNone says that a disk has no boot loader that is known, or no entry in it.
var ErrNone = errors.New("no boot loader's configuration was found")

var errNoEntry = errors.New("it has no boot entry")

// Limits of files, in bytes.
const (
	maxConfig = 4 << 20
	maxKernel = unpack.MaxKernel
	maxInitrd = 512 << 20
)

// ways are where a disk may say what starts, the first that firmware would follow first.
var ways = []struct {
	find func(d *disk) []file
	read func(d *disk, f file) (*Entry, error)
}{
	{systemdBoots, runSystemdBoot},
	{defaultPrograms, runProgram},
	{grubs, runGRUB},
	{entryDirs, runEntries},
	{extlinuxes, runExtlinux},
}

// Read finds what a disk of some bytes starts.
func Read(dev io.ReaderAt, size int64) (*Entry, error) {
	d, err := openDisk(newCache(dev), size)
	if err != nil {
		return nil, err
	}
	return d.entry()
}

func (d *disk) entry() (*Entry, error) {
	var first error
	for _, w := range ways {
		for _, f := range w.find(d) {
			e, err := w.read(d, f)
			if err == nil {
				if f.on.mirrored {
					d.addCaveat("%s is part of a %s", f.on.name(), RAID)
				}
				e.Caveat = d.caveat
				e.From, e.Root = f.path+" in "+f.on.String(), d.root(e.Args)
				d.name(e)
				return e, nil
			}
			if first == nil && !errors.Is(err, errNoEntry) {
				first = fmt.Errorf("%s in %s: %w", f.path, f.on, err)
				d.addCaveat("%v", first)
			}
		}
	}
	if first == nil {
		first = fmt.Errorf("%w (%s)", ErrNone, d.seen())
	}
	return nil, first
}

// existing are the files of some names on all volumes, in the order of the names. In a Btrfs they are looked for
// in subvolumes, too.
func (d *disk) existing(names ...string) (list []file) {
	for _, name := range names {
		for _, v := range d.volumes {
			for _, top := range v.tops() {
				if name := path.Join(top, name); v.exists(name) {
					list = append(list, file{v, name})
				}
			}
		}
	}
	return list
}

// grubConfigs are the usual paths of grub.cfg, in the order in which they are tried.
var grubConfigs = []string{"/boot/grub/grub.cfg", "/boot/grub2/grub.cfg", "/grub/grub.cfg", "/grub2/grub.cfg"}

// grubs are GRUB's configurations: on an EFI partition small ones, which lead to the others.
func grubs(d *disk) (list []file) {
	for _, v := range d.volumes {
		dirs, err := v.ReadDir("/EFI")
		if err != nil {
			continue
		}
		for _, dir := range dirs {
			if name := "/EFI/" + dir + "/grub.cfg"; v.exists(name) {
				list = append(list, file{v, name})
			}
		}
	}
	return slices.Concat(list, d.existing(grubConfigs...))
}

// load reads the files of an entry. Several initrds are one behind the other, from a multiple of 4 bytes each.
func load(title string, kernel file, initrds []file, args string) (*Entry, error) {
	e := &Entry{Title: title, Args: args}
	var err error
	if e.Kernel, err = kernel.on.ReadFile(kernel.path, maxKernel); err != nil {
		return nil, fmt.Errorf("entry %q: its kernel: %w", title, err)
	}
	if packed, initrd, own, ok := unpack.Unified(e.Kernel); ok {
		e.Kernel, e.Initrd = packed, initrd
		if args == "" {
			e.Args = own
		}
	}
	for _, f := range initrds {
		b, err := f.on.ReadFile(f.path, maxInitrd-int64(len(e.Initrd)))
		if err != nil {
			return nil, fmt.Errorf("entry %q: its initrd: %w", title, err)
		}
		e.Initrd = append(e.Initrd, make([]byte, -len(e.Initrd)&3)...)
		e.Initrd = append(e.Initrd, b...)
	}
	return e, nil
}
