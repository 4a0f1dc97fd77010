// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/cpumodel"
)

// VM is a machine on KVM. Its methods are called with the lock of the devices held.
type VM struct {
	system  *System
	m       *machine.Machine
	native  *machine.Native
	model   cpumodel.Model
	version uint32 // of the machine
	fd      int
	pid     int
	vcpus   []*vcpu
	wake    func() // the loop

	tracker   *tracker
	ringBytes int
	waits     waits

	origin   atomic.Int64 // guest time, in nanoseconds, at began
	began    time.Time
	stop     atomic.Bool // the vCPUs are to stop
	external atomic.Bool // the 8259s ask for an interrupt

	threads          sync.WaitGroup
	starts           futex     // each change lets the vCPUs run until the next stop, or ends them
	stopping, saving futex     // count the vCPUs that have yet to do that
	resumed          time.Time // when starts last changed
	closed           bool

	devices *sync.Mutex
	running bool                    // from Resume to Pause, even if the vCPUs have stopped by themselves
	boots   uint64                  // the machine's count when the vCPUs got their state, or 0
	stopped time.Time               // when the vCPUs were last told to stop
	cold    bool                    // the tracker has pages to protect once the vCPUs run
	regions []mem.Region            // as KVM has them
	levels  [apic.Pins]apic.Message // likewise
	err     error
}

// Where KVM keeps the tables with which older Intel processors run real mode. No device or firmware is there.
const (
	identityMapAddress = 0xfeff_c000
	tssAddress         = 0xfeff_d000
)

// NewVM prepares the vCPUs of a machine. They take devices whenever they touch the machine, and call wake when
// the loop has something to do.
func (s *System) NewVM(m *machine.Machine, devices *sync.Mutex, wake func()) (v *VM, err error) {
	v = &VM{system: s, m: m, native: m.Native(), model: m.Config().CPU, version: m.Config().Version,
		pid: os.Getpid(), devices: devices, wake: wake, began: time.Now()}
	if lacks := s.host.Lacks(v.model); len(lacks) > 0 {
		return nil, fmt.Errorf("the guest's CPU model needs what this host lacks: %s; use another host, or boot the VM with a --cpu-model that all its hosts have",
			strings.Join(lacks, ", "))
	}
	if v.fd, err = createVM.withValue(s.fd, 0); err != nil {
		return nil, err
	}
	if err := v.create(); err != nil {
		v.Close()
		return nil, fmt.Errorf("create the VM: %w", err)
	}
	return v, nil
}

func (v *VM) create() error {
	const onlyUnknownMSRs, disablePMU, entryBytes = 1 << 1, 1 << 0, 16
	ram := v.m.RAM()
	entries, spilled := trackingLimits(v.m.Config().Harts)
	v.ringBytes = entries * entryBytes
	var err error
	if v.tracker, err = newTracker(newDirtyLog(vmMemory{v.fd, ram.Ptr().Address()}, ram.Pages(), spilled), checkpoint.ScratchBytes(ram)); err != nil {
		return err
	}
	v.threads.Go(func() { v.tracker.serve(v.wake) })
	identityMap := uint64(identityMapAddress)
	_, err = setTSSAddress.withValue(v.fd, tssAddress)
	err = cmp.Or(err, do(v.fd, setIdentityMap, &identityMap),
		do(v.fd, enableCapability, &capability{number: capSplitIRQChip, argument: apic.Pins}),
		do(v.fd, enableCapability, &capability{number: capMSRExits, argument: onlyUnknownMSRs}),
		do(v.fd, enableCapability, &capability{number: capDirtyRing, argument: uint64(v.ringBytes)}))
	if v.system.hasPMU && v.version >= revisedVersion { // AMD's counters need no CPUID bit, and no checkpoint has them
		err = cmp.Or(err, do(v.fd, enableCapability, &capability{number: capPMU, argument: disablePMU}))
	}
	if err := cmp.Or(err, v.mapMemory()); err != nil {
		return err
	}
	for id := range v.m.Config().Harts {
		if err := v.addVCPU(id); err != nil {
			return err
		}
	}
	return v.loadVCPUs() // so that a backup finds out now if KVM refuses them
}

// Close ends the vCPUs.
func (v *VM) Close() {
	_ = v.Pause() // its error has been reported, or no longer matters
	v.closed = true
	v.start()
	if v.tracker != nil {
		close(v.tracker.work)
		defer func() { _ = unix.Munmap(v.tracker.scratch) }() // it fails only for what was never mapped
	}
	v.threads.Wait()
	for _, c := range v.vcpus {
		c.close()
	}
	closeAll(v.fd)
}

const nanosPerTick = 1_000_000_000 / event.TicksPerSecond

func (v *VM) now() event.Ticks {
	return event.Ticks(v.origin.Load()+int64(time.Since(v.began))) / nanosPerTick
}

// Tick implements checkpoint.Hardware.
func (v *VM) Tick(now event.Ticks) error {
	v.origin.Store(int64(now*nanosPerTick) - int64(time.Since(v.began)))
	v.native.Tick(now)
	v.fail(v.tracker.failure())
	return v.err
}

// Run implements checkpoint.Hardware.
func (v *VM) Run() (busy bool, err error) {
	if !v.running && v.boots != v.native.Boots() {
		v.fail(v.begin())
	}
	v.fail(v.deliver())
	v.Resume()
	v.cool()
	return false, v.err
}

// Resume implements checkpoint.Hardware.
func (v *VM) Resume() {
	if v.running || v.err != nil || v.boots != v.native.Boots() || v.native.MustStop() {
		return
	}
	v.running = true
	v.stop.Store(false)
	v.stopping.word.Store(uint32(len(v.vcpus)))
	v.saving.word.Store(uint32(len(v.vcpus)))
	v.start()
}

func (v *VM) start() {
	v.resumed = time.Now()
	v.starts.set(v.starts.word.Load() + 1)
}

// Pause implements checkpoint.Hardware. It has no time limit: a vCPU that is stuck in the host's kernel stops the
// replica's heartbeats too, and so the backup takes over.
func (v *VM) Pause() error {
	if !v.running {
		return v.err
	}
	if v.Stalled() {
		v.waits.add(v.stopped, time.Now())
	}
	v.stopVCPUs()
	v.devices.Unlock()
	v.saving.awaitZero()
	v.devices.Lock()
	v.running = false
	var now clock
	v.fail(do(v.fd, getClock, &now))
	for i, c := range v.vcpus {
		c.state.clock = now.nanoseconds
		v.native.VCPUs[i] = append(v.native.VCPUs[i][:0], c.state.bytes()...)
	}
	ram := v.m.RAM()
	cold, err := v.tracker.harvest(func(p mem.PFN) { ram.Touch(uint64(p)<<mem.PageShift, 1) })
	v.cold = cold
	v.fail(cmp.Or(err, v.tracker.failure()))
	return v.err
}

// Freeze stops the vCPUs and their clocks until the next Run, which continues at the machine's time.
func (v *VM) Freeze() {
	if v.running && !v.Stalled() {
		_ = v.Pause() // Run reports it
		v.boots = 0
	}
}

// cool has the cold pages protected again, beside the vCPUs.
func (v *VM) cool() {
	if v.cold {
		v.cold = false
		v.tracker.wake()
	}
}

// Unlocked implements checkpoint.Hardware.
func (v *VM) Unlocked(work func()) {
	v.devices.Unlock()
	defer v.devices.Lock()
	work()
}

// TakeWaited implements checkpoint.Hardware.
func (v *VM) TakeWaited() ft.Time { return ft.Time(v.waits.take()) }

// Stalled implements checkpoint.Hardware.
func (v *VM) Stalled() bool { return v.running && v.stop.Load() }

// Track implements checkpoint.Hardware.
func (v *VM) Track(on bool) { v.tracker.want(on) }

// Tracks implements checkpoint.Hardware.
func (v *VM) Tracks() bool { return v.tracker.isOn() }

// AwaitTracking implements checkpoint.Hardware.
func (v *VM) AwaitTracking() error { return v.tracker.follow() }

// Scratch implements checkpoint.Hardware.
func (v *VM) Scratch() []byte { return v.tracker.scratch }

// CPUTime implements checkpoint.Hardware.
func (v *VM) CPUTime() (sum ft.Time) {
	const threadClock = 6 // with the thread's ID above it, inverted
	for _, c := range v.vcpus {
		var t unix.Timespec
		if unix.ClockGettime(^int32(c.thread)<<3|threadClock, &t) == nil {
			sum += ft.Time(t.Nano())
		}
	}
	return sum
}

// Share implements checkpoint.Hardware.
func (v *VM) Share(parts int, work func(part int)) {
	var others sync.WaitGroup
	for part := 1; part < parts; part++ {
		others.Go(func() { work(part) })
	}
	work(0)
	others.Wait()
}

func (v *VM) stopVCPUs() {
	if !v.stop.Swap(true) {
		v.stopped = time.Now()
		for _, c := range v.vcpus {
			c.kick()
		}
	}
}

// stall stops the vCPUs until the loop has seen to what they need.
func (v *VM) stall() {
	v.stopVCPUs()
	v.wake()
}

// fail stops the vCPUs for good, unless err is nil.
func (v *VM) fail(err error) {
	if err != nil && v.err == nil {
		v.err = err
		v.stall()
	}
}

// withDevices lets a vCPU's thread use the machine.
func (v *VM) withDevices(use func()) {
	if !v.devices.TryLock() {
		began := time.Now()
		v.devices.Lock()
		if !v.stop.Load() { // otherwise Pause counts it
			v.waits.add(began, time.Now())
		}
	}
	defer v.devices.Unlock()
	v.native.Tick(v.now())
	use()
	v.fail(v.deliver())
	if v.native.MustStop() {
		v.stall()
	}
}
