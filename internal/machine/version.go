// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"fmt"

	"tandem/internal/machine/e1000e"
	"tandem/internal/machine/uart"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/x86/pc"
)

// A version names the behaviour of a machine: what the same inputs lead to, in every
// bit. A machine keeps its own for life, through snapshots, clones and recordings, and
// this program runs all from Oldest on. So a change of what the guest sees is a new
// version, and a line in quirks for the older ones.
const (
	Version = 17 // of new machines
	Oldest  = 6
)

// Runs reports whether this program runs machines of a version.
func Runs(version uint32) bool { return Oldest <= version && version <= Version }

// quirk is what an older machine does in its own way, by name; the zero value is the
// newest machine.
type quirk struct {
	virtio virtio.Quirks
	uart   uart.Quirks
	e1000e e1000e.Quirks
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
	// minimalPC: a PC has no chipset, and cannot boot through firmware.
	minimalPC bool
	// noCrashDevices: the board has neither a panic notifier nor a watchdog.
	noCrashDevices bool
	// virtioOnly: a PC has eight slots for virtio devices and one CD-ROM drive, and nothing says that its bus is PCI Express.
	virtioOnly bool
	// listedBootOnly: a PC's firmware is not told of the disks if its boot order leaves them out.
	listedBootOnly bool
	// strictDevices: a SATA disk raises no interrupt for a buffer. See also virtio.Quirks.Strict.
	strictDevices bool
	// noGenerationID: the board has no VM generation ID.
	noGenerationID bool
}

var quirks = func() (all [Version + 1]quirk) {
	for v := Oldest; v <= Version; v++ {
		all[v] = quirk{
			virtio:      virtio.Quirks{OwnVendor: v < 7, NeedsVersion1: v < 7, Strict: v < 17},
			uart:        uart.Quirks{EmptyUntilRead: v < 7},
			e1000e:      e1000e.Quirks{Minimal: v < 15},
			diskSizeMax: v < 7, diskVolatile: v < 7, largestMMU: v < 7, suspendUnseen: v < 7,
			shortTurns:   v < 9,
			packedKernel: v < 10,
			shortPCTurns: v < 12,
			immediateTx:  v < 13, minimalPC: v < 13, noCrashDevices: v < 13,
			virtioOnly: v < HardwareVersion, listedBootOnly: v < 14, noGenerationID: v < GenerationVersion, strictDevices: v < 17,
			pc: pc.Quirks{TSAFillUnsaid: v < 8, SHAUnsaid: v < 9, CoarseTSC: v < 11, LinuxOnly: v < 13, ConstantChecks: v < 14, FirstMTRRsOnly: v < 16,
				FewerInstructions: v < 17},
		}
	}
	return all
}()

// checkVersion refuses a machine that this program can't be.
func checkVersion(version uint32) error {
	if !Runs(version) {
		return fmt.Errorf("machine version %d: this tandem runs %d to %d; use the release of tandem that made it, or a newer one", version, Oldest, Version)
	}
	return nil
}
