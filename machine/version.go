// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"fmt"

	"tandem/machine/uart"
	"tandem/machine/virtio"
	"tandem/machine/x86/pc"
)

// A version names the behaviour of a machine: what the same inputs lead to, in every
// bit. A machine keeps its own for life, through snapshots, clones and recordings, and
// this program runs all from Oldest on. So a change of what the guest sees is a new
// version, and a line in quirks for the older ones.
const (
	Version = 13 // of new machines
	Oldest  = 6
)

// Runs reports whether this program runs machines of a version.
func Runs(version uint32) bool { return Oldest <= version && version <= Version }

// quirk is what an older machine does in its own way, by name; the zero value is the
// newest machine.
type quirk struct {
	virtio virtio.Quirks
	uart   uart.Quirks
	// diskSizeMax: disks offer SIZE_MAX, which FreeBSD refuses.
	diskSizeMax bool
	// diskVolatile: writes may be lost with the power, even if the driver can't flush.
	diskVolatile bool
	// largestMMU: a machine has Sv57 unless another mode is asked for, and not Sv48.
	largestMMU bool
	// suspendUnseen: SBI HSM says started of a hart that is suspended.
	suspendUnseen bool
	// shortTurns: a processor that is alone has turns as short as those of several.
	shortTurns bool
	// shortPCTurns: the processors of a PC have turns as short as harts.
	shortPCTurns bool
	pc           pc.Quirks
	// packedKernel: a PC's kernel unpacks itself.
	packedKernel bool
	// immediateTx: a network card does not defer its interrupts for transmitted frames.
	immediateTx bool
	// noCrashDevices: the board has neither a panic notifier nor a watchdog.
	noCrashDevices bool
}

var quirks = [Version + 1]quirk{
	6: {
		virtio:      virtio.Quirks{OwnVendor: true, NeedsVersion1: true},
		uart:        uart.Quirks{EmptyUntilRead: true},
		diskSizeMax: true, diskVolatile: true, largestMMU: true, suspendUnseen: true, shortTurns: true, shortPCTurns: true,
		pc: pc.Quirks{LinuxOnly: true, TSAFillUnsaid: true, SHAUnsaid: true, CoarseTSC: true}, packedKernel: true, immediateTx: true, noCrashDevices: true,
	},
	7:  {shortTurns: true, shortPCTurns: true, pc: pc.Quirks{LinuxOnly: true, TSAFillUnsaid: true, SHAUnsaid: true, CoarseTSC: true}, packedKernel: true, immediateTx: true, noCrashDevices: true},
	8:  {shortTurns: true, shortPCTurns: true, pc: pc.Quirks{LinuxOnly: true, SHAUnsaid: true, CoarseTSC: true}, packedKernel: true, immediateTx: true, noCrashDevices: true},
	9:  {shortPCTurns: true, pc: pc.Quirks{LinuxOnly: true, CoarseTSC: true}, packedKernel: true, immediateTx: true, noCrashDevices: true},
	10: {shortPCTurns: true, pc: pc.Quirks{LinuxOnly: true, CoarseTSC: true}, immediateTx: true, noCrashDevices: true},
	11: {pc: pc.Quirks{LinuxOnly: true}, shortPCTurns: true, immediateTx: true, noCrashDevices: true},
	12: {pc: pc.Quirks{LinuxOnly: true}, immediateTx: true, noCrashDevices: true},
}

// checkVersion refuses a machine that this program can't be.
func checkVersion(version uint32) error {
	if !Runs(version) {
		return fmt.Errorf("machine version %d: this tandem runs %d to %d; use the release of tandem that made it, or a newer one", version, Oldest, Version)
	}
	return nil
}
