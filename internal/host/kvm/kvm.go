// SPDX-License-Identifier: Apache-2.0

// Package kvm runs a machine's vCPUs on the host's processors, through Linux's /dev/kvm. It implements
// checkpoint.Hardware.
//
//	the replica's loop ── Run, Pause ──► a thread for each vCPU ── KVM_RUN ──► the guest
//	         │ during a turn                      │ at each exit
//	         └───────────► the lock of the devices ◄┘
//
// KVM has the vCPUs and their local APICs. All other devices are the machine's own, so they and their saved state are
// the same as under the emulator. Written pages come from KVM's dirty ring (dirty.go).
//
// Source: Linux, Documentation/virt/kvm/api.rst.
//
// # Why the dirty ring, and which pages stay writable?
//
// Reading KVM's bitmap takes time in proportion to the guest's memory, and the ring only in proportion to the written
// pages. A full ring also stops the vCPU, which bounds a checkpoint. The ring can only be reset in order, so a page
// stays writable for seven checkpoints after its fault, whether it changes or not. A hot page therefore faults once in
// seven checkpoints instead of in each.
//
// A page whose entry was reset is compared once more at the next pause. That costs one comparison, and lets resets run
// beside the vCPUs.
//
// Linux 6.17 and later can end a reset early without an error, and then leave pages writable that they no longer log.
// Even the count that they return may be complete. So the reset runs with all signals blocked, and it is distrusted if
// its count is short or its thread has slept. tandem then turns logging off and on at the next pause, which protects
// every page again.
//
// Goroutines share the comparing of many pages, on the cores that the paused vCPUs leave idle. The vCPUs' own threads
// would need a second handshake, because the cache assigns the pages only when all of them have stopped.
//
// The comparison does not prefetch the next page. Prefetching gained only 11 % in a loop that does nothing else.
package kvm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/host/confine"
	"tandem/internal/host/kvm/kvmdev"
	"tandem/internal/machine/x86/cpumodel"
)

const device = kvmdev.Path

// System is the host's KVM. It stays open for the life of the process.
type System struct {
	fd     int
	leaves cpumodel.Leaves // that it supports
	host   cpumodel.Host

	decodeConfig uint64 // the value of that MSR, or 0
	hasPMU       bool   // a guest would have performance counters, unless they are turned off
}

// Capabilities that KVM is asked for.
const (
	capScaleTSC       = 60
	capDeadlineTimer  = 72
	capSplitIRQChip   = 121
	capVCPUAttributes = 127
	capImmediateExit  = 136
	capMSRExits       = 188
	capEnforcePV      = 190
	capDirtyRing      = 192
	capPMU            = 212
)

// ErrNoHardware is the error of Open on a host whose processor can't run guests.
var ErrNoHardware = errors.New("this host has no hardware virtualization for x86-64: enable VT-x or AMD-V in its firmware " +
	"(or nested virtualization, if it is a VM), or use --engine jit")

var virtualizes = regexp.MustCompile(`(?m)^flags\s*:.* (vmx|svm)( |$)`)

// HasHardware reports whether the host's processor can run guests. A host without it may still have a /dev/kvm, which
// runs only guests that were made for it.
func HasHardware() bool {
	info, _ := os.ReadFile("/proc/cpuinfo")
	first, _, _ := bytes.Cut(info, []byte("\n\n"))
	return runtime.GOARCH == "amd64" && virtualizes.Match(first)
}

// Open opens KVM, and finds out what it can provide.
func Open() (s *System, err error) {
	if !HasHardware() {
		return nil, ErrNoHardware
	}
	fd, err := unix.Open(device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%s does not exist: load the module kvm_intel or kvm_amd, and in a container pass the device in", device)
	case errors.Is(err, os.ErrPermission):
		return nil, fmt.Errorf("%s: permission denied: add this user to the group that owns the device, usually kvm", device)
	case err != nil:
		return nil, fmt.Errorf("open %s: %w; end other hypervisors, and see the kernel's log", device, err)
	}
	s = &System{fd: fd}
	if err := s.probe(); err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return s, nil
}

// Probe returns what this host can provide, and leaves nothing open.
func Probe() (cpumodel.Host, error) {
	s, err := Open()
	if err != nil {
		return cpumodel.Host{}, err
	}
	return s.host, unix.Close(s.fd)
}

// Host returns what this host can provide.
func (s *System) Host() cpumodel.Host { return s.host }

// Needs is what a confined process needs in order to run guests.
func (s *System) Needs() confine.Needs {
	var n confine.Needs
	for _, r := range confinedRequests {
		n.Ioctls = append(n.Ioctls, r.number)
	}
	return n
}

// capabilities returns which of those that matter here KVM has.
func (s *System) capabilities() (map[uintptr]bool, error) {
	has := map[uintptr]bool{}
	required := []uintptr{capSplitIRQChip, capVCPUAttributes, capImmediateExit, capMSRExits, capEnforcePV, capDirtyRing}
	for _, c := range append(required, capScaleTSC, capDeadlineTimer, capPMU) {
		n, err := checkExtension.withValue(s.fd, c)
		if err != nil {
			return nil, err
		}
		if has[c] = n > 0; !has[c] && slices.Contains(required, c) {
			return nil, fmt.Errorf("this kernel's KVM lacks capability %d: use Linux 5.16 or later", c)
		}
	}
	return has, nil
}

func (s *System) probe() error {
	has, err := s.capabilities()
	if err != nil {
		return err
	}
	list := &cpuidList{count: maxLeaves}
	if _, err := call(s.fd, supportedCPUID, list); err != nil {
		return err
	}
	for _, l := range list.leaves[:list.count] {
		if l.function == 1 && has[capDeadlineTimer] { // older kernels announce it only as a capability
			l.registers[cpumodel.ECX] |= 1 << 24
		}
		s.leaves = append(s.leaves, cpumodel.Leaf{Number: l.function, Sub: l.index, Indexed: l.flags&leafIndexed != 0, R: l.registers})
	}
	decodeConfig, errConfig := s.featureMSR(msrDecodeConfig)
	flaws, errFlaws := s.featureMSR(msrArchCapabilities)
	kHz, err := s.tscKHz()
	s.decodeConfig, s.hasPMU = decodeConfig, has[capPMU]
	s.host = cpumodel.Host{Model: cpumodel.Of(s.leaves, flaws, kHz), ScalesTSC: has[capScaleTSC]}
	return cmp.Or(errConfig, errFlaws, err)
}

// featureMSR returns what KVM can show a guest in an MSR that describes the processor, or 0 if it has no such MSR.
func (s *System) featureMSR(index uint32) (uint64, error) {
	list := listOf(index)
	if n, err := call(s.fd, getMSRs, &list); n < 1 {
		return 0, err
	}
	return list.entries[0].value, nil
}

// tscKHz asks a new vCPU for the rate of the host's time-stamp counter.
func (s *System) tscKHz() (uint32, error) {
	vm, err := createVM.withValue(s.fd, 0)
	if err != nil {
		return 0, fmt.Errorf("%w; end other hypervisors, and see the kernel's log", err)
	}
	defer closeAll(vm)
	vcpu, err := createVCPU.withValue(vm, 0)
	if err != nil {
		return 0, err
	}
	defer closeAll(vcpu)
	kHz, err := getTSCKHz.withValue(vcpu, 0)
	if err == nil && kHz == 0 {
		err = errors.New("KVM does not know the rate of this host's time-stamp counter: see the kernel's log")
	}
	return uint32(kHz), err
}

func closeAll(fds ...int) {
	for _, fd := range fds {
		_ = unix.Close(fd) // nothing was written to them
	}
}
