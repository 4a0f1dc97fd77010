// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"encoding/binary"
	"strings"

	"tandem/internal/machine/x86/acpi"
	"tandem/internal/machine/x86/cpu"
	"tandem/internal/machine/x86/pc/layout"
	"tandem/internal/machine/x86/smbios"
)

// What lies below 1 MiB at power-on, beside the ACPI tables.
const (
	descriptors = cpu.BootGDT
	pageTables  = 0x9000 // one of level 4, one of level 3, four of level 2
	commandLine = 0x2_0000
	seedData    = 0x3_0000
	lowEnd      = 0x9_f000 // of the RAM there that a system may use

	smbiosEntry  = 0xf_0000
	smbiosTables = 0xf_0020
	mpTables     = 0xf_1000

	maxCommandLine = seedData - commandLine - 1
)

// resetVector is where a processor begins that is reset. Linux jumps there in real mode to
// reboot a machine that has neither fixed ACPI hardware nor EFI.
const resetVector = 0xf_fff0

// pressReset is code for it.
func pressReset(port uint16, value uint8) []byte {
	return []byte{
		0xba, uint8(port), uint8(port >> 8), // mov dx, port
		0xb0, value, // mov al, value
		0xee, // out dx, al
		0xf4, // hlt
	}
}

// Fields of struct boot_params, the "zero page" (Linux, Documentation/arch/x86/zero-page.rst
// and boot.rst).
const (
	paramsSize     = 0x1000
	paramsRSDP     = 0x070
	paramsEntries  = 0x1e8 // of the memory map
	paramsSetup    = 0x1f1 // the kernel's header
	paramsVideo    = 0x1fa
	paramsVersion  = 0x206
	paramsLoader   = 0x210
	paramsFlags    = 0x211
	paramsInitrd   = 0x218
	paramsInitrdSz = 0x21c
	paramsCommand  = 0x228
	paramsData     = 0x250
	paramsSetupEnd = 0x290
	paramsMemory   = 0x2d0
	paramsUnused   = 0xeec // to the end

	paramsAlignment   = 0x230
	paramsRelocatable = 0x234
	paramsPayload     = 0x248 // from where the kernel is
	paramsPayloadSz   = 0x24c
	paramsPreferred   = 0x258
	paramsInitSize    = 0x260

	flagMoved = 1 << 1 // the kernel lies at addresses that were chosen by chance

	setupRNGSeed = 9
)

// prepare writes what a kernel finds in memory when it is started by the 64-bit boot
// protocol, beside itself and its header.
func (b *Board) prepare(s started) {
	m, boot := b.ram, b.cfg.Boot
	m.Write(descriptors, flatDescriptors())
	m.Write(pageTables, identityMap())
	b.writeTables()
	m.Write(commandLine, words(*b.cfg.Append))

	le := binary.LittleEndian
	p := make([]byte, paramsSize)
	m.Read(layout.BootParams+paramsSetup, p[paramsSetup:paramsSetupEnd])
	le.PutUint64(p[paramsRSDP:], acpi.Tables)
	le.PutUint16(p[paramsVideo:], 0xffff) // as it is
	p[paramsLoader] = 0xff                // none that has a number
	if s.moved {
		p[paramsFlags] |= flagMoved
	}
	le.PutUint32(p[paramsInitrd:], uint32(boot.InitrdStart))
	le.PutUint32(p[paramsInitrdSz:], uint32(boot.InitrdEnd-boot.InitrdStart))
	le.PutUint32(p[paramsCommand:], commandLine)
	for i, r := range memoryMap(m.Size()) {
		p[paramsEntries]++
		copy(p[paramsMemory+20*i:], r.append(nil))
	}
	place, seed := b.seeds()
	if !s.unpacked { // it will choose its own address, by all that is in boot_params
		copy(p[paramsUnused:], place)
	}
	if len(seed) > 0 {
		le.PutUint64(p[paramsData:], seedData)
		d := make([]byte, 16, 16+len(seed))
		le.PutUint32(d[8:], setupRNGSeed)
		le.PutUint32(d[12:], uint32(len(seed)))
		m.Write(seedData, append(d, seed...))
	}
	m.Write(layout.BootParams, p)
}

// writeTables writes what a BIOS would leave below 1 MiB.
func (b *Board) writeTables() {
	if b.cfg.Minimal {
		b.ram.Write(resetVector, pressReset(acpi.PowerPort+acpi.ResetControl, acpi.ResetValue))
		b.ram.Write(acpi.Tables, acpi.Build(b.cfg.Processors))
		return
	}
	b.ram.Write(resetVector, pressReset(acpi.ResetPort, acpi.HardReset))
	b.ram.Write(acpi.Tables, acpi.Describe(b.tables).Place(acpi.Tables))
	entry, structures := smbios.Build(b.identity(), smbiosTables)
	b.ram.Write(smbiosEntry, entry)
	b.ram.Write(smbiosTables, structures)
	b.ram.Write(mpTables, mpTable(b.cfg.Processors, mpTables))
}

// seeds are the halves of the host's random bytes: for the kernel's address, and for its random numbers.
func (b *Board) seeds() (place, numbers []byte) {
	half := len(b.cfg.Seed) / 2
	return b.cfg.Seed[:half], b.cfg.Seed[half:]
}

// words is the command line as it lies in memory. Linux prints on the serial port only if it
// says so: there is no other way to name a console to a PC.
func words(line string) []byte {
	if !strings.Contains(" "+line, " console=") {
		line = "console=ttyS0 " + line
	}
	return append([]byte(line[:min(len(line), maxCommandLine)]), 0)
}

// Kinds of memory (ACPI 6.5 §15).
const (
	usable   = 1
	reserved = 2
)

type memory struct {
	base, size uint64
	kind       uint32
}

// append appends the range as an entry of an E820 memory map.
func (m memory) append(b []byte) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint64(le.AppendUint64(b, m.base), m.size), m.kind)
}

// memoryMap tells where RAM of a size lies, and what systems must leave alone.
func memoryMap(size uint64) []memory {
	list := []memory{
		{0, lowEnd, usable},
		{acpi.Tables, layout.HighMemory - acpi.Tables, reserved},
		{layout.HighMemory, min(size, lowRAM) - layout.HighMemory, usable},
		{acpi.ECAMBase, acpi.ECAMSize, reserved},
	}
	if size > lowRAM {
		list = append(list, memory{highRAM, size - lowRAM, usable})
	}
	return list
}

// identityMap is page tables that map the first 4 GiB to themselves, in pages of 2 MiB.
func identityMap() []byte {
	const (
		tables          = 6
		present         = 3 // and writable
		large           = 1 << 7
		pageSize, shift = 0x1000, 21
	)
	b := make([]byte, tables*pageSize)
	put := func(table, entry int, v uint64) {
		binary.LittleEndian.PutUint64(b[table*pageSize+8*entry:], v)
	}
	put(0, 0, pageTables+pageSize|present)
	for i := range 4 {
		put(1, i, pageTables+uint64(2+i)*pageSize|present)
		for j := range 512 {
			put(2+i, j, uint64(i*512+j)<<shift|large|present)
		}
	}
	return b
}

// flatDescriptors is the descriptor table that the protocol asks for: code at 0x10, data at 0x18.
func flatDescriptors() []byte {
	var b []byte
	for _, d := range []uint64{0, 0, 0x00af_9b00_0000_ffff, 0x00cf_9300_0000_ffff} {
		b = binary.LittleEndian.AppendUint64(b, d)
	}
	return b
}
