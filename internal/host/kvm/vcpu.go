// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// vcpu is a processor of the guest, with the thread that runs it.
type vcpu struct {
	vm     *VM
	id     int
	fd     int
	thread int
	mapped []byte
	shared *shared
	ring   ring

	state, afterReset vcpuState
}

func (v *VM) addVCPU(id int) (err error) {
	c := &vcpu{vm: v, id: id}
	if c.fd, err = createVCPU.withValue(v.fd, uintptr(id)); err != nil {
		return err
	}
	v.vcpus = append(v.vcpus, c)
	if err := cmp.Or(c.mapShared(), c.describe()); err != nil {
		return err
	}
	c.state.msrs = listOf(savedMSRs(v.model, v.version)...)
	if err := c.state.read(c.fd); err != nil {
		return err
	}
	c.afterReset = c.state
	v.tracker.rings = append(v.tracker.rings, &c.ring)
	started := make(chan error)
	v.threads.Go(func() {
		runtime.LockOSThread() // for good: the thread ends with the vCPU
		c.thread = unix.Gettid()
		started <- c.rehearse()
		c.loop()
	})
	return <-started
}

// rehearse enters KVM without running the guest. Some kernels start a thread at the first entry, and fail with ENOMEM
// if a signal comes meanwhile. That must not be left to a takeover.
func (c *vcpu) rehearse() error {
	c.shared.requests.Or(immediateExit)
	defer c.shared.requests.And(^uint32(immediateExit))
	_, _, err := runVCPU.undisturbed(c.fd)
	return err
}

func (c *vcpu) mapShared() error {
	const access = unix.PROT_READ | unix.PROT_WRITE
	size, err := sharedSize.withValue(c.vm.system.fd, 0)
	if err != nil {
		return err
	}
	if c.mapped, err = unix.Mmap(c.fd, 0, size, access, unix.MAP_SHARED); err != nil {
		return fmt.Errorf("map a vCPU: %w", err)
	}
	if c.ring.mapped, err = unix.Mmap(c.fd, ringOffset, c.vm.ringBytes, access, unix.MAP_SHARED); err != nil {
		return fmt.Errorf("map a vCPU's dirty ring: %w", err)
	}
	c.shared, c.ring.entries = &view[shared](c.mapped)[0], view[ringEntry](c.ring.mapped)
	return nil
}

// describe gives the vCPU the machine's CPU model, and takes from it all paravirtual features that the model lacks.
func (c *vcpu) describe() error {
	model, system := c.vm.model, c.vm.system
	leaves := model.Leaves
	if c.vm.version >= revisedVersion {
		model = model.Consistent()
		leaves = model.RevisedLeaves
	}
	list := &cpuidList{}
	for _, l := range leaves(uint32(c.id), uint32(c.vm.m.Config().Harts), system.leaves) {
		list.leaves[list.count] = cpuidLeaf{function: l.Number, index: l.Sub, registers: l.R}
		if l.Indexed {
			list.leaves[list.count].flags = leafIndexed
		}
		list.count++
	}
	err := cmp.Or(do(c.fd, setCPUID, list), do(c.fd, enableCapability, &capability{number: capEnforcePV, argument: 1}))
	if err == nil && system.host.ScalesTSC {
		_, err = setTSCKHz.withValue(c.fd, uintptr(model.TSCKHz))
	}
	if model.Has("arch_capabilities") {
		err = cmp.Or(err, c.setMSR(msrArchCapabilities, model.ArchCapabilities()))
	}
	if system.decodeConfig != 0 {
		err = cmp.Or(err, c.setMSR(msrDecodeConfig, system.decodeConfig))
	}
	return err
}

func (c *vcpu) setMSR(index uint32, value uint64) error {
	list := listOf(index)
	list.entries[0].value = value
	return list.all(c.fd, setMSRs)
}

func (c *vcpu) close() {
	for _, b := range [][]byte{c.mapped, c.ring.mapped} {
		_ = unix.Munmap(b) // it fails only for what was never mapped
	}
	closeAll(c.fd)
}

// loop is the vCPU's thread.
func (c *vcpu) loop() {
	v := c.vm
	for last := uint32(0); ; {
		if last = v.starts.await(func(n uint32) bool { return n != last }); v.closed {
			return
		}
		v.waits.add(v.resumed, time.Now())
		c.run()
		v.stopping.countDown()
		v.stopping.awaitZero()
		c.state.time = v.now()
		if err := c.state.read(c.fd); err != nil {
			v.withDevices(func() { v.fail(err) })
		}
		v.saving.countDown()
	}
}

// kick makes the vCPU leave the guest. Go's runtime has a handler for SIGURG that does no harm.
func (c *vcpu) kick() {
	c.shared.requests.Or(immediateExit)
	_ = unix.Tgkill(c.vm.pid, c.thread, unix.SIGURG) // the thread exists as long as the VM
}

// run executes the guest until the VM stops. It returns only after KVM was entered once more, because that
// completes an access to a device.
func (c *vcpu) run() {
	v := c.vm
	for {
		if c.id == 0 && v.external.Load() {
			c.shared.requests.Or(wantWindow)
		}
		// Syscall, unlike RawSyscall, lets Go's garbage collector go on without this thread.
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(c.fd), uintptr(runVCPU.number), 0); errno {
		case 0:
			if c.shared.reason == exitRingFull {
				c.makeRoom()
			} else {
				v.withDevices(c.exited)
			}
		case unix.EINTR, unix.EAGAIN:
			if c.shared.requests.And(^uint32(immediateExit)); v.stop.Load() {
				return
			}
			if c.id == 0 && v.external.Load() && c.shared.readyForInterrupt != 0 {
				v.withDevices(c.injectExternal)
			}
		default:
			v.withDevices(func() { v.fail(runVCPU.failed(errno)) })
			return
		}
	}
}

// makeRoom lets a vCPU go on whose ring is full. If that takes a pause, it stops all vCPUs.
func (c *vcpu) makeRoom() {
	v, began := c.vm, time.Now()
	ok, err := v.tracker.makeRoom(&c.ring)
	if v.waits.add(began, time.Now()); !ok || err != nil {
		v.withDevices(func() {
			v.fail(err)
			v.stall()
		})
	}
}

// exited does what the guest has left for.
func (c *vcpu) exited() {
	const emulationFailed, deliveryFailed = 1, 3
	v, exit, le := c.vm, c.shared.exit[:], binary.LittleEndian
	attention := false
	switch reason := c.shared.reason; {
	case reason == exitPort:
		store, size, port, data := exit[0] != 0, int(exit[1]), le.Uint16(exit[2:]), c.mapped[le.Uint64(exit[8:]):]
		for one := range slices.Chunk(data[:size*int(le.Uint32(exit[4:]))], size) {
			attention = v.native.Access(true, uint64(port), one, store) || attention
		}
	case reason == exitMemory:
		attention = v.native.Access(false, le.Uint64(exit), exit[8:][:le.Uint32(exit[16:])], exit[20] != 0)
	case reason == exitEndOfIRQ:
		v.native.EndOfInterrupt(exit[0])
	case reason == exitReadMSR, reason == exitWriteMSR:
		c.answerUnknownMSR(exit)
	case reason == exitWindow:
		c.injectExternal()
	case reason == exitShutdown:
		v.native.TripleFault()
	case reason == exitInternal && le.Uint32(exit) == emulationFailed: // the guest gets #UD, as KVM gives it to its programs
	case reason == exitInternal && le.Uint32(exit) == deliveryFailed:
		// The vCPU tries again. A guest whose stack or interrupt table is in a device hangs, and does not end this copy.
		// On AMD, Linux since 6.14 also reports this for a plain access, if the processor still shows the type of an earlier event.
	default:
		v.fail(fmt.Errorf("vCPU %d has left the guest for reason %d (%x): see the kernel's log", c.id, reason, exit[:16]))
	}
	if attention {
		v.wake()
	}
}

// answerUnknownMSR lets an access fail with #GP, or lets it succeed and read as zero.
func (c *vcpu) answerUnknownMSR(exit []byte) {
	failed, index, value := &exit[0], binary.LittleEndian.Uint32(exit[12:]), exit[16:24]
	if *failed = 1; c.vm.native.AccessUnknownMSR(index) {
		*failed = 0
	}
	clear(value)
}

// injectExternal hands the vCPU an interrupt of the 8259s. It does not use KVM_INTERRUPT, because KVM would then keep
// the interrupt where no request can read it, and a checkpoint would lose it.
func (c *vcpu) injectExternal() {
	c.shared.requests.And(^uint32(wantWindow))
	controllers := c.vm.native.External()
	vector, pending := controllers.Pending()
	if !pending {
		return
	}
	var e events
	var state uint32
	err := cmp.Or(do(c.fd, getMPState, &state), do(c.fd, getEvents, &e))
	if state == halted {
		state = runnable
		err = cmp.Or(err, do(c.fd, setMPState, &state))
	}
	if state == runnable {
		controllers.Accept()
		e.injected, e.vector, e.soft = 1, vector, 0
		err = cmp.Or(err, do(c.fd, setEvents, &e))
	}
	c.vm.fail(err)
}
