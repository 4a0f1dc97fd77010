// SPDX-License-Identifier: Apache-2.0

package virt

import (
	"fmt"

	"tandem/internal/machine/core"
	"tandem/internal/machine/crash"
	"tandem/internal/machine/event"
	"tandem/internal/machine/riscv/aclint"
	"tandem/internal/machine/riscv/fdt"
	"tandem/internal/machine/riscv/plic"
	"tandem/internal/machine/rtc"
	"tandem/internal/machine/testdev"
	"tandem/internal/machine/uart"
	"tandem/internal/machine/vmgenid"
)

// Interrupts of a hart (Priv. 3.1.9), as its interrupt-controller numbers them.
const (
	machineSoft   = 3
	machineTimer  = 7
	supervisorExt = 9
	machineExt    = 11
)

// treeConfig is what differs from board to board.
type treeConfig struct {
	Harts      int
	RAM        uint64   // bytes
	ISA        string   // "rv64imafdc_…", riscv,isa
	Extensions []string // riscv,isa-extensions
	MMU        string   // largest mode: "sv39", "sv48" or "sv57"

	Bootargs               string // none if empty
	InitrdStart, InitrdEnd uint64 // physical addresses; none if equal
	RNGSeed                []byte // none if empty
	KASLRSeed              uint64 // none if 0
	Watchdog, Agent        bool
	Generation             bool
}

// newTree returns the tree of the board, as QEMU builds it for virt less what we lack.
func newTree(cfg treeConfig) *fdt.Node {
	v := tree{cfg: cfg, root: fdt.New()}
	v.root.U32("#address-cells", 2)
	v.root.U32("#size-cells", 2)
	v.root.String("compatible", "riscv-virtio")
	v.root.String("model", "riscv-virtio,tandem")
	v.root.Add("aliases").String("serial0", v.uartPath())
	v.chosen()
	v.memory()
	v.cpus()
	v.soc()
	v.power("poweroff", "syscon-poweroff", testdev.Pass)
	v.power("reboot", "syscon-reboot", testdev.Reset)
	return v.root
}

type tree struct {
	cfg  treeConfig
	root *fdt.Node
}

// Phandles: two for each hart, then one for each node that others refer to.
func (v *tree) cpuPhandle(hart int) uint32  { return uint32(2*hart + 1) }
func (v *tree) intcPhandle(hart int) uint32 { return uint32(2*hart + 2) }
func (v *tree) plicPhandle() uint32         { return uint32(2*v.cfg.Harts + 1) }
func (v *tree) testPhandle() uint32         { return uint32(2*v.cfg.Harts + 2) }

func (v *tree) uartPath() string { return fmt.Sprintf("/soc/serial@%x", uartBase) }

func (v *tree) chosen() {
	n := v.root.Add("chosen")
	n.String("stdout-path", v.uartPath())
	if v.cfg.Bootargs != "" {
		n.String("bootargs", v.cfg.Bootargs)
	}
	if v.cfg.InitrdStart != v.cfg.InitrdEnd {
		n.U64("linux,initrd-start", v.cfg.InitrdStart)
		n.U64("linux,initrd-end", v.cfg.InitrdEnd)
	}
	if len(v.cfg.RNGSeed) > 0 {
		n.Bytes("rng-seed", v.cfg.RNGSeed)
	}
	if v.cfg.KASLRSeed != 0 {
		n.U64("kaslr-seed", v.cfg.KASLRSeed)
	}
}

func (v *tree) memory() {
	n := v.root.Add(fmt.Sprintf("memory@%x", ramBase))
	n.String("device_type", "memory")
	n.U64("reg", ramBase, v.cfg.RAM)
}

func (v *tree) cpus() {
	cpus := v.root.Add("cpus")
	cpus.U32("#address-cells", 1)
	cpus.U32("#size-cells", 0)
	cpus.U32("timebase-frequency", event.TicksPerSecond)
	for hart := range v.cfg.Harts {
		v.cpu(cpus.Add(fmt.Sprintf("cpu@%x", hart)), hart)
	}
	cluster := cpus.Add("cpu-map").Add("cluster0")
	for hart := range v.cfg.Harts {
		cluster.Add(fmt.Sprintf("core%d", hart)).U32("cpu", v.cpuPhandle(hart))
	}
}

func (v *tree) cpu(n *fdt.Node, hart int) {
	n.U32("phandle", v.cpuPhandle(hart))
	n.String("device_type", "cpu")
	n.U32("reg", uint32(hart))
	n.String("status", "okay")
	n.String("compatible", "riscv")
	n.String("riscv,isa", v.cfg.ISA)
	n.String("riscv,isa-base", "rv64i")
	n.String("riscv,isa-extensions", v.cfg.Extensions...)
	n.String("mmu-type", "riscv,"+v.cfg.MMU)
	for _, block := range []string{"cbom", "cbop", "cboz"} {
		n.U32("riscv,"+block+"-block-size", blockSize)
	}
	intc := n.Add("interrupt-controller")
	intc.U32("phandle", v.intcPhandle(hart))
	intc.String("compatible", "riscv,cpu-intc")
	intc.Empty("interrupt-controller")
	intc.U32("#interrupt-cells", 1)
}

func (v *tree) soc() {
	soc := v.root.Add("soc")
	soc.U32("#address-cells", 2)
	soc.U32("#size-cells", 2)
	soc.String("compatible", "simple-bus")
	soc.Empty("ranges")

	test := device(soc, "test", testBase, testdev.Size, "sifive,test1", "sifive,test0", "syscon")
	test.U32("phandle", v.testPhandle())

	v.interrupt(device(soc, "rtc", rtcBase, rtc.Size, "google,goldfish-rtc"), rtcIRQ)

	clint := device(soc, "clint", clintBase, aclint.Size, "sifive,clint0", "riscv,clint0")
	v.hartInterrupts(clint, machineSoft, machineTimer)

	intc := device(soc, "plic", plicBase, plic.Size, "sifive,plic-1.0.0", "riscv,plic0")
	intc.U32("phandle", v.plicPhandle())
	intc.U32("#address-cells", 0)
	intc.U32("#interrupt-cells", 1)
	intc.Empty("interrupt-controller")
	intc.U32("riscv,ndev", plic.Sources)
	v.hartInterrupts(intc, machineExt, supervisorExt)

	serial := device(soc, "serial", uartBase, uart.Size, "ns16550a")
	serial.U32("clock-frequency", uartClock)
	v.interrupt(serial, uartIRQ)

	// Button and balloon come last: they take no number from another device of the guest.
	for i := range uint64(core.Slots) {
		v.interrupt(device(soc, "virtio_mmio", virtioBase+i*virtioSize, virtioSize, "virtio,mmio"), virtioIRQ+uint32(i))
	}
	v.interrupt(device(soc, "virtio_mmio", buttonBase, virtioSize, "virtio,mmio"), buttonIRQ)
	v.interrupt(device(soc, "virtio_mmio", balloonBase, virtioSize, "virtio,mmio"), balloonIRQ)
	if v.cfg.Agent {
		v.interrupt(device(soc, "virtio_mmio", agentBase, virtioSize, "virtio,mmio"), agentIRQ)
	}
	if v.cfg.Generation {
		v.interrupt(device(soc, "vmgenid", generationBase, vmgenid.Size, "microsoft,vmgenid"), generationIRQ)
	}
	if v.cfg.Watchdog {
		device(soc, "watchdog", watchdogBase, crash.AllwinnerSize, "allwinner,sun6i-a31-wdt")
	}
}

// device adds a node with its compatible strings and registers.
func device(soc *fdt.Node, name string, base, size uint64, compatible ...string) *fdt.Node {
	n := soc.Add(fmt.Sprintf("%s@%x", name, base))
	n.String("compatible", compatible...)
	n.U64("reg", base, size)
	return n
}

// interrupt connects a device to the PLIC.
func (v *tree) interrupt(n *fdt.Node, source uint32) {
	n.U32("interrupt-parent", v.plicPhandle())
	n.U32("interrupts", source)
}

// hartInterrupts connects an interrupt controller to two inputs of every hart.
// The order is that of the PLIC's contexts.
func (v *tree) hartInterrupts(n *fdt.Node, first, second uint32) {
	var cells []uint32
	for hart := range v.cfg.Harts {
		intc := v.intcPhandle(hart)
		cells = append(cells, intc, first, intc, second)
	}
	n.U32("interrupts-extended", cells...)
}

// power adds a node by which a kernel without SBI powers off or reboots: a
// value to store to the test device.
func (v *tree) power(name, compatible string, value uint32) {
	n := v.root.Add(name)
	n.String("compatible", compatible)
	n.U32("regmap", v.testPhandle())
	n.U32("offset", 0)
	n.U32("value", value)
}
