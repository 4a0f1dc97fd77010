// SPDX-License-Identifier: Apache-2.0

// Package codemem is memory for translated code: one piece of memory with two
// views, one that can be written and one that can be executed. No address is
// ever both.
package codemem

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Memory is a code cache's memory.
type Memory struct {
	// RW is the writable view.
	RW []byte
	rx []byte

	unmapRW, unmap func([]byte) error

	enlarged atomic.Int64 // the bytes that Enlarge has passed
}

// memfd is the system call; tests replace it.
var memfd = unix.MemfdCreate

// New maps size bytes. It fails where the host forbids executable memory.
func New(size int) (*Memory, error) {
	fd, err := memfd("tandem-code", unix.MFD_CLOEXEC|unix.MFD_EXEC)
	if err == unix.EINVAL { // a kernel before 6.3 does not know MFD_EXEC, and needs none
		fd, err = memfd("tandem-code", unix.MFD_CLOEXEC)
	}
	if err != nil {
		return nil, fmt.Errorf("memory for translated code: %w: allow it (vm.memfd_noexec=0), or run with --engine interpreter", err)
	}
	defer unix.Close(fd)
	if err := unix.Ftruncate(fd, int64(size)); err != nil {
		return nil, fmt.Errorf("memory for translated code: %w", err)
	}
	m := &Memory{}
	if m.RW, m.unmapRW, err = mapAligned(fd, size, unix.PROT_READ|unix.PROT_WRITE); err != nil {
		return nil, fmt.Errorf("memory for translated code: %w", err)
	}
	if m.rx, m.unmap, err = mapAligned(fd, size, unix.PROT_READ|unix.PROT_EXEC); err != nil {
		_ = m.unmapRW(m.RW)
		return nil, fmt.Errorf("memory for translated code: %w: allow executable memory, or run with --engine interpreter", err)
	}
	return m, nil
}

// NewAnonymous maps size bytes for perf to look into: it takes code for translated
// only in memory that the kernel calls anonymous, as it calls the shared mapping
// of /dev/zero that this is. New is better otherwise: hosts whose policy is to
// forbid that memory becomes executable refuse this.
func NewAnonymous(size int) (*Memory, error) {
	m := &Memory{unmapRW: unix.Munmap, unmap: unmapAgain}
	var err error
	if m.RW, err = unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS); err != nil {
		return nil, fmt.Errorf("memory for translated code: %w", err)
	}
	if m.rx, err = again(m.RW); err == nil {
		err = unix.Mprotect(m.rx, unix.PROT_READ|unix.PROT_EXEC)
	}
	if err != nil {
		m.Close()
		return nil, fmt.Errorf("memory for translated code: %w: allow executable memory, or run without --perf", err)
	}
	return m, nil
}

const (
	hugePage = 2 << 20 // where pages have 4 KiB

	// While code is written, it is a huge page every 100 ms or so.
	soonest = 10 * time.Millisecond
	latest  = time.Second
)

// Enlarge makes huge pages of the code, and keeps one ahead of what is written: that is from the beginning on, but for gaps of up to
// half a huge page that are filled later. A guest's programs are spread over the code, and with small pages the processor looks up
// again and again where the next piece lies, and the kernel is asked for each. It is for a goroutine of its own, and Memory that is
// not closed. Kernels before 6.1 can't do it, and keep the small ones.
func (m *Memory) Enlarge() {
	if os.Getpagesize() != 4096 {
		return
	}
	for wait := soonest; ; time.Sleep(wait) {
		wait = min(2*wait, latest)
		for m.isNextDue() {
			if !m.enlargeNext() {
				return
			}
			wait = soonest
		}
	}
}

// isNextDue reports whether the last huge page has code, and there is room for another.
func (m *Memory) isNextDue() bool {
	at := int(m.enlarged.Load())
	return at+hugePage <= len(m.rx) && (at == 0 || begun(m.rx[at-hugePage:]))
}

// enlargeNext makes one more huge page, if the host has one to spare. It reports whether the kernel can do that at all.
func (m *Memory) enlargeNext() bool {
	at := m.enlarged.Load()
	next := m.rx[at:][:hugePage]
	_ = unix.Madvise(next[:4096], unix.MADV_POPULATE_READ) // what has no page can't become a huge one
	err := unix.Madvise(next, unix.MADV_COLLAPSE)
	m.enlarged.CompareAndSwap(at, at+hugePage) // unless Release has gone back meanwhile
	return !errors.Is(err, unix.EINVAL)
}

// spare is how much Release keeps, because the hot code is about to be translated again.
const spare = 8 << 20

// Release gives the host most pages of an unused part of RW, which then reads as zeros. It ignores other memory.
func (m *Memory) Release(unused []byte) {
	at := address(unused) - address(m.RW)
	if at >= uintptr(len(m.RW)) {
		return
	}
	from, to := (int(at)+spare)&^(hugePage-1), (int(at)+len(unused))&^(hugePage-1)
	if from < to && unix.Madvise(m.RW[from:to], unix.MADV_REMOVE) == nil {
		m.enlarged.Store(min(m.enlarged.Load(), int64(from)))
	}
}

// begun reports whether there is code in a huge page, at its beginning or behind a gap there.
func begun(page []byte) bool {
	written := func(b byte) bool { return b != 0 }
	return slices.ContainsFunc(page[:4096], written) || slices.ContainsFunc(page[hugePage/2:][:4096], written)
}

// RX is the address of the executable view of the same bytes.
func (m *Memory) RX() uintptr { return address(m.rx) }

// Close unmaps both views.
func (m *Memory) Close() error {
	err := m.unmap(m.rx)
	if e := m.unmapRW(m.RW); err == nil {
		err = e
	}
	m.RW, m.rx = nil, nil
	return err
}
