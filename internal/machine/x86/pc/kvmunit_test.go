// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"cmp"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"tandem/internal/host/codemem"
	"tandem/internal/machine/bus"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
	"tandem/internal/machine/uart"
	"tandem/internal/machine/x86/apic"
)

// The tests that KVM's developers have for processors and interrupt controllers: a kernel of
// its own for each subject, built for 64-bit or for 32-bit mode.
//
//	git clone https://gitlab.com/kvm-unit-tests/kvm-unit-tests
//	cd kvm-unit-tests && ./configure && make        # or ./configure --arch=i386
//	KVM_UNIT_TESTS=$PWD/x86 go test ./machine/x86/pc -run KVMUnitTests -timeout 1h
func TestKVMUnitTests(t *testing.T) {
	folder := os.Getenv("KVM_UNIT_TESTS")
	if folder == "" {
		t.Skip("KVM_UNIT_TESTS names no folder of built tests")
	}
	files, err := filepath.Glob(filepath.Join(folder, "*.flat"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no *.flat: %v", folder, err)
	}
	bits := "64-bit "
	if _, err := os.Stat(filepath.Join(folder, "taskswitch.flat")); err == nil {
		bits = "32-bit "
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".flat")
		t.Run(name, func(t *testing.T) {
			if why := cmp.Or(kvmLacks[name], kvmLacks[bits+name]); why != "" {
				t.Skip(why)
			}
			k := newKVMTest(t, file, kvmArgs[name])
			if codemem.Supported() {
				code, err := codemem.New(64 << 20)
				if err != nil {
					t.Fatal(err)
				}
				defer code.Close()
				k.Translate(code.RW, code.RX())
			}
			k.run()
			for _, line := range regexp.MustCompile(`(?m)^FAIL.*`).FindAllString(k.said.String(), -1) {
				t.Error(line)
			}
			switch {
			case k.end == "ends with 38":
				t.Skip("it finds nothing to test: ", said(k))
			case !strings.HasSuffix(k.end, " 0"):
				t.Errorf("%s; %s: %s", k.end, k.cpus[0].Describe(), said(k))
			}
		})
	}
}

func said(k *kvmTest) string {
	text := k.said.String()
	return text[max(0, len(text)-1000):]
}

// kvmArgs are what a test must be told.
var kvmArgs = map[string]string{"kvmclock_test": "100000"}

// kvmLacks are tests of what a PC lacks. Others see in CPUID that there is nothing for them.
var kvmLacks = map[string]string{
	"apic":             "there is no hypercall for IPIs, and the local APIC cannot be moved",
	"hpet_read_test":   "there is no HPET",
	"init":             "needs firmware that starts again after INIT",
	"intel-iommu":      "there is no IOMMU",
	"pmu":              "there are no performance counters",
	"s3":               "there is no sleep but power-off",
	"vmexit":           "is a benchmark",
	"vmware_backdoors": "VMware's port is not promised",
}

const (
	kvmMemory     = 256 << 20
	kvmProcessors = 2
	kvmSteps      = 20_000_000_000 // that a test may take
	kvmQuantum    = 20_000
)

// kvmClock says base at step from, and goes on by a tick every 8 steps.
type kvmClock struct {
	from event.Step
	base event.Ticks
}

func (c *kvmClock) At(s event.Step) event.Ticks { return c.base + event.Ticks(s-c.from)/8 }

func (c *kvmClock) StepOf(s event.Step, t event.Ticks) event.Step {
	if c.At(s) >= t {
		return s
	}
	return c.from + event.Step(min(t-c.base, 1<<60))*8
}

func (c *kvmClock) Line() (event.Step, event.Ticks, uint64) {
	return c.from, c.base, 1 << event.RateShift / 8
}

// kvmTest is a board that executes a test.
type kvmTest struct {
	*Board
	clock   kvmClock
	running core.CPU
	step    event.Step
	stop    bool
	said    strings.Builder
	end     string // how it ended
}

func newKVMTest(t *testing.T, file, args string) *kvmTest {
	t.Helper()
	k := new(kvmTest)
	k.Board = New(Config{RandomKey: func() []byte { return nil }, Processors: kvmProcessors, Minimal: true, Append: new(string), Boot: new(core.Boot)}, core.Machine{
		Clock: &k.clock, Break: &k.stop, Running: func() bool { return k.running != nil },
		Now: func() event.Ticks {
			if k.running != nil {
				return k.clock.At(k.running.Step())
			}
			return k.clock.At(k.step)
		},
		End: func(code int) { k.finish(fmt.Sprint("powers off with ", code)) }, Reset: func() { k.finish("resets the machine") },
	}, make([]byte, kvmMemory))
	k.Plug(core.Serial, "uart", uart.New(k.Line(core.Serial), func(o event.OutputBody) {
		k.said.Write(o.(event.ConsoleOut).Data)
	}, uart.Config{}))
	k.ports.Add(bus.Region{Name: "exit", Base: 0xf4, Size: 4, Device: kvmDevice(func(_, v uint64) {
		k.finish(fmt.Sprint("ends with ", v))
	})})
	k.ports.Add(bus.Region{Name: "pins", Base: 0x2000, Size: apic.Pins, Device: kvmDevice(func(pin, v uint64) {
		k.io.Pin(int(pin)).Set(v != 0)
	})})
	k.ports.Add(bus.Region{Name: "page", Base: 0xe4, Size: 4, Device: kvmDevice(func(_, _ uint64) {})})
	k.ports.Add(bus.Region{Name: "port", Base: 0xe0, Size: 4, Device: make(kvmMemoryDevice, 8)})
	k.memory.Add(bus.Region{Name: "memory", Base: 0xff00_0000, Size: 1 << 16, Device: make(kvmMemoryDevice, 1<<16+8)})
	k.PowerOn()
	k.load(t, file, args)
	return k
}

func (k *kvmTest) finish(how string) { k.end, k.stop = how, true }

// run executes until the test ends, or all processors wait for ever.
func (k *kvmTest) run() {
	for k.end == "" && k.step < kvmSteps {
		idle := true
		for _, c := range k.cpus {
			if k.end != "" || !c.Wakeable(k.step) {
				continue
			}
			idle = false
			c.Wake()
			k.running = c
			used, _ := c.Run(k.step, kvmQuantum, kvmQuantum)
			k.running = nil
			k.step += event.Step(used)
			c.EndTurn()
		}
		if idle {
			due := ^event.Ticks(0)
			for _, c := range k.cpus {
				due = min(due, c.NextTimer())
			}
			if due == ^event.Ticks(0) {
				k.finish("waits for ever")
			}
			k.clock = kvmClock{k.step, max(due, k.clock.At(k.step))}
		}
	}
	if k.end == "" {
		k.end = "does not end"
	}
}

// kvmDevice and kvmMemoryDevice are what QEMU has for these tests: registers that do something
// when they are written, and such that only keep what is written.
type (
	kvmDevice       func(off, v uint64)
	kvmMemoryDevice []byte
)

func (kvmDevice) Load(uint64, int) (uint64, bool) { return 0, true }
func (d kvmDevice) Store(off uint64, _ int, v uint64) bool {
	d(off, v)
	return true
}
func (kvmDevice) Reset()             {}
func (kvmDevice) State(*state.Coder) {}

func (d kvmMemoryDevice) Load(off uint64, size int) (uint64, bool) {
	return binary.LittleEndian.Uint64(d[off:]) & (1<<(8*size) - 1), true
}
func (d kvmMemoryDevice) Store(off uint64, size int, v uint64) bool {
	copy(d[off:], binary.LittleEndian.AppendUint64(nil, v)[:size])
	return true
}
func (kvmMemoryDevice) Reset()             {}
func (kvmMemoryDevice) State(*state.Coder) {}

// Where in memory a test finds what a boot loader leaves (the Multiboot specification), above
// those that begin in real mode.
const (
	multibootCode   = 0x4_0000
	multibootTable  = 0x4_0100 // descriptors
	multibootInfo   = 0x4_1000
	multibootLine   = 0x4_2000
	multibootModule = 0x4_3000
	multibootEnv    = 0x4_4000
	multibootPages  = 0x4_5000 // tables, which map the first GiB to itself
)

// multiboot leaves 64-bit mode, in which a PC starts, for 32 bits without paging.
var multiboot = []byte{
	0xbc, 0x00, 0x10, 0x04, 0x00, // mov esp, multibootInfo
	0x0f, 0x01, 0x15, 0x38, 0, 0, 0, // lgdt [rip+0x38]
	0x6a, 0x08, // push 8
	0x68, 0x15, 0x00, 0x04, 0x00, // push multibootCode+0x15
	0x48, 0xcb, // retfq
	0xb0, 0x10, // mov al, 0x10
	0x8e, 0xd8, // mov ds, eax
	0x8e, 0xc0, // mov es, eax
	0x8e, 0xd0, // mov ss, eax
	0xb8, 0x11, 0, 0, 0, // mov eax, 0x11
	0x0f, 0x22, 0xc0, // mov cr0, eax
	0xb9, 0x80, 0x00, 0x00, 0xc0, // mov ecx, EFER
	0x31, 0xc0, // xor eax, eax
	0x31, 0xd2, // xor edx, edx
	0x0f, 0x30, // wrmsr
	0x0f, 0x22, 0xe0, // mov cr4, eax
	0xbb, 0x00, 0x10, 0x04, 0x00, // mov ebx, multibootInfo
	0xb8, 0x02, 0xb0, 0xad, 0x2b, // mov eax, 0x2badb002
	0xb9, 0, 0, 0, 0, // mov ecx, the entry
	0xff, 0xe1, // jmp ecx
	23, 0, 0x00, 0x01, 0x04, 0, 0, 0, 0, 0, // the table's limit and address
}

const multibootEntry = 0x3e // where the entry stands in it

// load puts a test into memory, with what tells it of the machine, and the first processor at
// its beginning.
func (k *kvmTest) load(t *testing.T, file, args string) {
	t.Helper()
	f, err := elf.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, p := range f.Progs {
		data, err := io.ReadAll(p.Open())
		if err != nil {
			t.Fatal(err)
		}
		if p.Type == elf.PT_LOAD {
			k.ram.Write(p.Paddr, append(data, make([]byte, p.Memsz-p.Filesz)...))
		}
	}
	words := func(at uint64, v ...uint32) {
		var b []byte
		for _, w := range v {
			b = binary.LittleEndian.AppendUint32(b, w)
		}
		k.ram.Write(at, b)
	}
	env := fmt.Sprintf("NR_CPUS=%d\nMEMSIZE=%d\n", kvmProcessors, kvmMemory>>20)
	k.ram.Write(multibootCode, multiboot)
	words(multibootCode+multibootEntry, uint32(f.Entry))
	words(multibootTable, 0, 0, 0xffff, 0x00cf_9b00, 0xffff, 0x00cf_9300)
	words(multibootInfo, 0, 640, kvmMemory>>10, 0, multibootLine, 1, multibootModule)
	k.ram.Write(multibootLine, []byte(filepath.Base(file)+" "+args+"\x00"))
	words(multibootModule, multibootEnv, multibootEnv+uint32(len(env)))
	k.ram.Write(multibootEnv, []byte(env))
	const present, large = 3, 1 << 7
	words(multibootPages, multibootPages+0x1000|present)
	words(multibootPages+0x1000, present|large)
	k.System.CPUs[0].Start64(multibootCode, 0, multibootPages)
}
