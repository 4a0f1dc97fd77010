// SPDX-License-Identifier: Apache-2.0

// Package ram is guest memory outside Go's heap: the collector neither scans nor
// counts it, untouched pages cost nothing, and it returns to the host at Close.
//
// It is anonymous memory, which hosts give in huge pages on advice even where
// shared memory has none (/sys/kernel/mm/transparent_hugepage), until it is
// mapped twice (share.go). It is zero at first. It is not part of core dumps: it holds the guest's secrets.
//
// # Why does guest memory move into a file gradually, and why do images ask for huge pages?
//
// Only a file can be mapped twice, and most hosts do not give files huge pages by themselves. Moving each 2 MiB on
// first use lets tandem collapse it into a huge page, and costs nothing for guests that never use the host's MMU. With
// thp_anon the guest allocates 16 pages at a time, so a scattered heap needs fewer host mappings and stays within the
// default limit of 65,530. Shared memory gets huge pages for the same reason: otherwise each new PostgreSQL backend
// would cost a host fault and a mapping for each page of the database that it touches.
package ram

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// RAM is the memory of one machine.
type RAM struct {
	b      []byte
	spare  []byte // a huge page before it, see share.go
	mapped []byte // both, and what aligns them
	file   int    // or -1
	parts  []part
}

// hugePage is the size of a huge page on most hosts. Elsewhere memory that begins
// at a multiple of it is as right.
const hugePage = 2 << 20

// New maps size bytes of zeros, a positive multiple of the host's page size.
func New(size uint64) (*RAM, error) {
	page := uint64(os.Getpagesize())
	if size == 0 || size%page != 0 || size > math.MaxInt-2*hugePage {
		return nil, fmt.Errorf("guest memory of %d bytes: it must be a positive multiple of %d", size, page)
	}
	// Mapping reserves nothing, so what can't ever work must be refused here.
	if total, _ := host(); total > 0 && size > total {
		return nil, short(size, unix.ENOMEM)
	}
	mapped, err := unix.Mmap(-1, 0, int(size+2*hugePage), unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, short(size, err)
	}
	skip := -address(mapped) % hugePage
	r := &RAM{b: mapped[skip+hugePage:][:size:size], spare: mapped[skip:][:hugePage], mapped: mapped, file: -1, parts: make([]part, size/hugePage+1)}
	advise(r.b)
	return r, nil
}

// advise may be in vain: hosts without huge pages are as right, only slower.
func advise(b []byte) {
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE)
	_ = unix.Madvise(b, unix.MADV_DONTDUMP)
}

// short says what to do when there is no memory.
func short(size uint64, err error) error {
	remedy := "give the VM less memory (--memory)"
	if errors.Is(err, unix.ENOMEM) {
		total, free := host()
		remedy += fmt.Sprintf(", or give the host more: it has %d MiB including swap, %d MiB of them free; "+
			"ulimit -v and vm.overcommit_memory may limit this process further", total>>20, free>>20)
	}
	return fmt.Errorf("map %d MiB of guest memory: %w; %s", size>>20, err, remedy)
}

// host returns the bytes of memory and swap that the host has, and those in no
// use at all; 0 if it doesn't say.
func host() (total, free uint64) {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0, 0
	}
	unit := uint64(info.Unit)
	return (uint64(info.Totalram) + uint64(info.Totalswap)) * unit, (uint64(info.Freeram) + uint64(info.Freeswap)) * unit
}

// Bytes is the memory. It must not be used after Close.
func (r *RAM) Bytes() []byte { return r.b }

// Release makes n bytes at off zero and gives their memory back to the host; both
// are multiples of the page size.
func (r *RAM) Release(off, n uint64) error {
	page := uint64(os.Getpagesize())
	size := uint64(len(r.b))
	if off%page != 0 || n%page != 0 || off > size || n > size-off {
		return fmt.Errorf("release %d bytes at %#x of %d: not pages of guest memory", n, off, size)
	}
	for end := off + n; off < end; {
		next := min(end, off-off%hugePage+hugePage)
		if err := r.release(off, next); err != nil {
			return fmt.Errorf("release %d bytes of guest memory: %w", n, err)
		}
		off = next
	}
	return nil
}

// Close gives all memory back.
func (r *RAM) Close() error {
	if r.b == nil {
		return nil
	}
	if r.file >= 0 {
		unix.Close(r.file)
	}
	err := unix.Munmap(r.mapped)
	r.b, r.mapped = nil, nil
	if err != nil {
		return fmt.Errorf("unmap guest memory: %w", err)
	}
	return nil
}
