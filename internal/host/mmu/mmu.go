// SPDX-License-Identifier: Apache-2.0

// Package mmu lends the host's MMU to translated code: it maps pages of a guest's memory a second time, in the order in which a
// program of the guest sees them, and leads the faults of that code back to it. See core.MMU, and package direct for what is made of it.
//
// # Why is the price of a mapping measured all the time, and not at the start?
//
// A process that has just started has few mappings and warm caches. A measurement then would not stand for a guest with
// thousands of them, so internal/host/mmu times the guest's own mappings. That also adds nothing to the start of a
// backup. The prices of faults and of removals follow that one figure.
package mmu

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/host/codemem"
	"tandem/internal/host/ram"
	"tandem/internal/machine/core"
)

// MMU implements core.MMU for one machine.
type MMU struct {
	memory   *ram.RAM
	code     *codemem.Memory
	low      []byte // somewhere in it is Low
	reserved map[uintptr]uintptr
	releases []func() // of the faults
	price    price
}

const (
	hugePage = 2 << 20
	private  = unix.MAP_PRIVATE | unix.MAP_ANONYMOUS | unix.MAP_NORESERVE
)

// New returns that for a machine's memory and code, on a host that has passed Check.
func New(memory *ram.RAM, code *codemem.Memory) (m *MMU, err error) {
	m = &MMU{memory: memory, code: code, reserved: map[uintptr]uintptr{}, price: price{mean: usualPrice}}
	if m.low, err = unix.Mmap(-1, 0, core.LowSize+hugePage, protection(true), private|below2G); err != nil {
		return nil, fmt.Errorf("memory below 2 GiB: %w", err)
	}
	_ = unix.Madvise(m.Low(), unix.MADV_HUGEPAGE)
	if err := m.catch(code.RX(), uintptr(len(code.RW)), 0); err != nil {
		_ = unix.Munmap(m.low)
		return nil, err
	}
	return m, nil
}

// Catch implements core.MMU.
func (m *MMU) Catch(begin, size, thunk uintptr) bool { return m.catch(begin, size, thunk) == nil }

func (m *MMU) catch(begin, size, thunk uintptr) error {
	release, err := catch(begin, size, thunk)
	if err == nil {
		m.releases = append(m.releases, release)
	}
	return err
}

// Check says why this host does not lend its MMU, if it doesn't.
func Check() error {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &limit) == nil && limit.Cur != unix.RLIM_INFINITY {
		return fmt.Errorf("this process is limited to %d MiB of address space", limit.Cur>>20)
	}
	return checkProcessor()
}

// Mappings is how many a process may have. It is read before one is confined.
var Mappings = func() int {
	b, _ := os.ReadFile("/proc/sys/vm/max_map_count")
	if n, err := strconv.Atoi(strings.TrimSpace(string(b))); err == nil {
		return n
	}
	return 65530
}()

// KeepSecret leaves shared memory out of this process's core dumps, as the guest's is where it was mapped first. It comes before
// the process is confined.
func KeepSecret() {
	const file, shared = "/proc/self/coredump_filter", 1 << 1 // core(5)
	b, _ := os.ReadFile(file)
	if filter, err := strconv.ParseUint(strings.TrimSpace(string(b)), 16, 32); err == nil {
		_ = os.WriteFile(file, fmt.Appendf(nil, "%#x", filter&^shared), 0)
	}
}

// Pieces leaves enough for the guest's memory itself, and for Go's runtime, which dies without. Each takes memory of the host's kernel, so a small
// guest has few.
func (m *MMU) Pieces() int {
	size := len(m.memory.Bytes())
	return min(Mappings*7/8-size/hugePage, size/4096)
}

func (m *MMU) Code() (rw []byte, rx uintptr) { return m.code.RW, m.code.RX() }

func (m *MMU) Low() []byte { return m.low[-address(m.low)%hugePage:][:core.LowSize] }

func (m *MMU) Reserve(n uintptr) uintptr {
	first, ok := mmap(0, n+hugePage, unix.PROT_NONE, private, -1, 0)
	if !ok {
		return 0
	}
	before := -first % hugePage
	munmap(first, before)
	munmap(first+before+n, hugePage-before)
	m.reserved[first+before] = n
	return first + before
}

func (m *MMU) Free(at uintptr) {
	munmap(at, m.reserved[at])
	delete(m.reserved, at)
}

func (m *MMU) Provide(at, n uintptr) []byte {
	if !m.Protect(at, n, true) {
		return nil
	}
	return bytesAt(at, n)
}

func (m *MMU) Map(at, n uintptr, off uint64, stores bool) bool {
	file, err := m.memory.Share(off, uint64(n))
	if err != nil {
		return false
	}
	defer m.price.noteSince(time.Now())
	_, ok := mmap(at, n, protection(stores), unix.MAP_SHARED|unix.MAP_FIXED|unix.MAP_POPULATE, file, off)
	return ok
}

func (m *MMU) Protect(at, n uintptr, stores bool) bool {
	_, _, errno := unix.RawSyscall(unix.SYS_MPROTECT, at, n, uintptr(protection(stores)))
	return errno == 0
}

func (m *MMU) Unmap(at, n uintptr) bool {
	if n <= hugePage {
		_, ok := mmap(at, n, unix.PROT_NONE, private|unix.MAP_FIXED, -1, 0)
		return ok
	}
	// This may take long, and during a raw call the collector could stop all other goroutines until its end.
	_, _, errno := unix.Syscall6(unix.SYS_MMAP, at, n, unix.PROT_NONE, private|unix.MAP_FIXED, ^uintptr(0), 0)
	return errno == 0
}

// Close gives back all addresses. The machine must not run again.
func (m *MMU) Close() error {
	for _, release := range m.releases {
		release()
	}
	for at := range m.reserved {
		m.Free(at)
	}
	return unix.Munmap(m.low)
}

func protection(stores bool) int {
	if stores {
		return unix.PROT_READ | unix.PROT_WRITE
	}
	return unix.PROT_READ
}

func mmap(at, n uintptr, protection, flags, file int, off uint64) (uintptr, bool) {
	at, _, errno := unix.RawSyscall6(unix.SYS_MMAP, at, n, uintptr(protection), uintptr(flags), uintptr(file), uintptr(off))
	return at, errno == 0
}

func munmap(at, n uintptr) { _, _, _ = unix.Syscall(unix.SYS_MUNMAP, at, n, 0) }
