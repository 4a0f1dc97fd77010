// SPDX-License-Identifier: Apache-2.0

package acpi

// GenerationBase is the address of the VM generation ID.
const GenerationBase = 0xfed2_0000

// generation describes the VM generation ID for the DSDT, if the machine has one. General-purpose event 0 tells of its change.
func (m Machine) generation() []byte {
	if !m.Generation {
		return nil
	}
	const method, notify, twoNames, changed = "\x14", "\x86", "\x2e", 0x80 // §20.2.5, §20.2.2
	return join(
		scope("_SB_", device("VGEN",
			name("_HID", hardwareID("VMGENCTR")), name("_CID", hardwareID("VM_Gen_Counter")), name("_DDN", hardwareID("VM_Gen_Counter")),
			name("ADDR", values(GenerationBase, 0)))),
		scope("_GPE", []byte(method), pack(join([]byte("_E00\x00"+notify+`\`+twoNames+"_SB_VGEN"), integer(changed)))),
	)
}
