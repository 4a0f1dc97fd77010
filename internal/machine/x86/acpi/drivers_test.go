// SPDX-License-Identifier: Apache-2.0

package acpi

import (
	"bytes"
	"encoding/binary"
	"testing"

	"tandem/internal/machine/x86/pm"
)

// OpenBSD reads the 32-bit addresses and the lengths in the FADT. It would derive a wrong width of access from the
// 64-bit addresses alone.
func TestOpenBSDFixedHardware(t *testing.T) {
	fadt := table("FACP", 3, Machine{Generation: true}.fadt())
	for _, c := range []struct {
		address, length int
		port            uint32
		size            byte
	}{{56, 88, pm.Port + pm.Events, 4}, {64, 89, pm.Port + pm.Control, 2}, {76, 91, pm.Port + pm.Timer, 4}, {80, 92, pm.GPEPort, 2}} {
		if port := binary.LittleEndian.Uint32(fadt[c.address:]); port != c.port || fadt[c.length] != c.size {
			t.Errorf("the block at offset %d has %d bytes at port %#x", c.address, fadt[c.length], port)
		}
	}
}

// FreeBSD's wdatwd attaches to any ACPI device that has no driver yet, if the watchdog's ports are free. The panic
// notifier is such a device.
func TestFreeBSDWatchdog(t *testing.T) {
	dsdt := Machine{}.dsdt()
	if !bytes.Contains(dsdt, pvpanic()) || bytes.Contains(dsdt, ports(WatchdogPort, 0)[:4]) {
		t.Error("the DSDT lacks the panic notifier, or reserves the watchdog's ports")
	}
}
