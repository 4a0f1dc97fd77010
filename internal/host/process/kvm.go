// SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"errors"
	"runtime"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/machine"
	"tandem/internal/machine/x86/cpumodel"
)

// CPU returns the CPU model of this host if the engine is KVM, and otherwise none.
func (e *Engine) CPU() cpumodel.Model {
	if e.kvm == nil {
		return cpumodel.Model{}
	}
	return e.kvm.Host().Model
}

// checkKind refuses a running machine of the other kind. A guest must boot to change between KVM and the emulator,
// because it has seen another processor.
func (e *Engine) checkKind(m *machine.Machine) error {
	switch native := m.Native() != nil; {
	case native && e.kvm == nil:
		return errors.New("this machine has been running on KVM, and can continue only there: give --engine kvm")
	case !native && e.kvm != nil:
		return errors.New("this machine has been running in the emulator, and can't continue on KVM: give --engine jit")
	}
	return nil
}

// Hardware returns a replica's World.Hardware. A new machine replaces the one before.
func (e *Engine) Hardware(wake func()) func(*machine.Machine) (checkpoint.Hardware, error) {
	return func(m *machine.Machine) (_ checkpoint.Hardware, err error) {
		e.closeVM()
		e.vm, err = e.kvm.NewVM(m, &e.devices, wake)
		return e.vm, err
	}
}

// Freeze stops a guest on KVM, with its clocks, until the next turn. Only a turn of Loop may call it.
func (e *Engine) Freeze() {
	if e.vm != nil {
		e.vm.Freeze()
	}
}

func (e *Engine) closeVM() {
	if e.vm != nil {
		e.vm.Close()
		e.vm = nil
	}
}

// Loop is host.Run for a replica. No vCPU runs once it has returned.
func (e *Engine) Loop(ctx context.Context, clock world.Clock, w *host.Waker, turn func() (world.Time, bool)) error {
	if e.kvm == nil {
		return host.Run(ctx, clock, w, turn)
	}
	// A thread in the guest keeps what Go calls a processor, until the runtime notices that.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + machine.MaxNativeCPUs))
	defer func() {
		e.devices.Lock()
		defer e.devices.Unlock()
		e.closeVM()
	}()
	return host.Run(ctx, clock, w, func() (world.Time, bool) {
		e.devices.Lock()
		defer e.devices.Unlock()
		return turn()
	})
}
