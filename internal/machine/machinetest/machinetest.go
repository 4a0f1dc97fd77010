// SPDX-License-Identifier: Apache-2.0

// Package machinetest has guests for tests: bare-metal programs of a few KiB, on one
// hart or several. One uses every device of the board, another serves clients on the
// network, and a third takes the steps of xv6's drivers. What they do is told in
// testdata/guest.c, service.c and xv6.c.
//
// The first two run on each board. They are RISC-V's unless $TANDEM_TEST_GUEST names another
// architecture: so any test that starts them can be run with a PC.
package machinetest

import (
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/loader"
)

//go:embed testdata
var sources embed.FS

// RAM is a guest's memory, in bytes.
const RAM = 2 << 20

// Places of the devices, and the size of the disks in bytes.
const (
	DiskSlot    event.DeviceID = 0
	NetSlot     event.DeviceID = 1
	EntropySlot event.DeviceID = 2
	DiskSize                   = 2 << 20
	ServiceDisk                = 32 << 10
)

// MAC is the address of the guest's network card.
var MAC = [6]byte{2, 7, 7, 7, 7, 7}

// Config compiles the guest with macros such as -DROUNDS=10, and returns a
// machine that starts it.
func Config(t testing.TB, harts int, macros ...string) machine.Config {
	t.Helper()
	return On(t, Guest(t), harts, macros...)
}

// Guest is the architecture that the guests have.
func Guest(t testing.TB) core.Arch {
	t.Helper()
	name := os.Getenv("TANDEM_TEST_GUEST")
	if name == "" {
		return core.RISCV64
	}
	arch := slices.Index(core.Arches[:], name)
	if arch < 0 {
		t.Fatalf("TANDEM_TEST_GUEST=%s: choose one of %v", name, core.Arches)
	}
	return core.Arch(arch)
}

// levels is how many levels of page tables a guest gets by its architecture.
var levels = [...]int{core.RISCV64: 3, core.AMD64: 4}

// On is Config for an architecture.
func On(t testing.TB, arch core.Arch, harts int, macros ...string) machine.Config {
	t.Helper()
	return machine.Config{
		Arch: arch, Harts: harts, RAM: RAM, Levels: levels[arch], Wall: 1_700_000_000_000_000_000, Boot: compile(t, arch, "guest.c", macros),
		Devices: []machine.Device{
			DiskSlot: {Kind: machine.DiskDevice, Capacity: DiskSize, Serial: "test"},
			NetSlot:  {Kind: machine.NetDevice, MAC: MAC},
		},
	}
}

// Service compiles the guest that serves clients, and returns a machine that starts it.
func Service(t testing.TB, harts int, macros ...string) machine.Config {
	t.Helper()
	arch := Guest(t)
	return machine.Config{
		Arch: arch, Harts: harts, RAM: RAM, Levels: levels[arch], Wall: 1_700_000_000_000_000_000, Boot: compile(t, arch, "service.c", macros),
		Devices: []machine.Device{
			DiskSlot:    {Kind: machine.DiskDevice, Capacity: ServiceDisk, Serial: "test"},
			NetSlot:     {Kind: machine.NetDevice, MAC: MAC},
			EntropySlot: {Kind: machine.RNGDevice},
		},
	}
}

// XV6 compiles the guest whose drivers are like xv6's, and returns a machine that starts it.
func XV6(t testing.TB) machine.Config {
	t.Helper()
	return machine.Config{
		Harts: 1, RAM: RAM, Levels: 3, Boot: compile(t, core.RISCV64, "xv6.c", nil),
		Devices: []machine.Device{DiskSlot: {Kind: machine.DiskDevice, Capacity: DiskSize}},
	}
}

// compile makes what a machine boots of one of the sources.
func compile(t testing.TB, arch core.Arch, source string, macros []string) machine.Boot {
	t.Helper()
	file := program(t, compilers[arch], source, macros)
	var boot machine.Boot
	var err error
	if arch == core.AMD64 {
		boot, err = loader.PC(RAM, file, nil)
	} else {
		var prog loader.Program
		prog, err = loader.ELF(RAM, file)
		boot = prog.Boot
	}
	if err != nil {
		t.Fatal(err)
	}
	return boot
}

// compiler is a C compiler, its Debian package and what makes its programs fit the board.
type compiler struct {
	name, pkg string
	flags     []string
}

var compilers = [...]compiler{
	core.RISCV64: {"riscv64-linux-gnu-gcc", "gcc-riscv64-linux-gnu binutils-riscv64-linux-gnu", []string{"-march=rv64gc", "-mabi=lp64d", "-mcmodel=medany",
		"-Wl,--no-relax,-Ttext=0x80000000,-Tdata=0x80002000"}},
	core.AMD64: {"x86_64-linux-gnu-gcc", "gcc-x86-64-linux-gnu binutils-x86-64-linux-gnu", []string{"-march=x86-64", "-mno-red-zone", "-fcf-protection=none", "-fno-stack-protector",
		"-fno-asynchronous-unwind-tables", "-Wl,-Ttext=0x100000,-Tdata=0x104000"}},
}

// Program compiles one of the sources for RISC-V to an ELF file.
func Program(t testing.TB, source string, macros ...string) []byte {
	t.Helper()
	return program(t, compilers[core.RISCV64], source, macros)
}

// PCProgram does the same for x86-64.
func PCProgram(t testing.TB, source string) []byte {
	t.Helper()
	return program(t, compilers[core.AMD64], source, nil)
}

// programs are those that have been compiled, because most tests of a package use the same few.
var programs sync.Map

func program(t testing.TB, c compiler, source string, macros []string) []byte {
	t.Helper()
	key := fmt.Sprintf("%s %s %q", c.name, source, macros)
	if file, ok := programs.Load(key); ok {
		return []byte(file.(string))
	}
	gcc, err := exec.LookPath(c.name)
	if err != nil {
		t.Fatalf("%s is not installed: apt install %s", c.name, c.pkg)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, sources); err != nil {
		t.Fatal(err)
	}
	in, out := filepath.Join(dir, "testdata", source), filepath.Join(dir, "guest")
	args := append([]string{"-O1", "-ffreestanding", "-fno-tree-loop-distribute-patterns", "-nostdlib", "-static", "-fno-pic", "-no-pie",
		"-Wl,-N,--build-id=none,--no-warn-rwx-segments", "-o", out, in}, c.flags...)
	if msg, err := exec.Command(gcc, append(args, macros...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, msg)
	}
	file, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	programs.Store(key, string(file))
	return file
}
