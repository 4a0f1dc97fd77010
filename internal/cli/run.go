// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/replay"
	"tandem/internal/host"
	"tandem/internal/host/process"
	"tandem/internal/host/ram"
	"tandem/internal/machine"
)

func runCommand() *cobra.Command {
	var v vmFlags
	var record, signature, from string
	var confine confineFlag
	var keepClock bool
	c := &cobra.Command{
		Use:   "run [IMAGE]",
		Short: "Run one VM in the terminal",
		Long: "Runs a VM with its console on this terminal. The exit status is 0 when the guest powers off; otherwise it\n" +
			"is the value that the guest wrote to the test device.\n\n" +
			"Press Ctrl-A x to quit, or send a signal. A guest with a disk then gets a minute to shut down, and a second\n" +
			"request cuts its power at once.\n\n" +
			"The VM's MAC address is derived from --name or, without a name, from the image's directory. It stays\n" +
			"the same between runs, and a copy of the directory counts as a different VM.",
		Example: "  tandem run ./web --forward 127.0.0.1:8080:80\n" +
			"  tandem run --kernel Image --initrd initrd --append console=ttyS0 --disk root.raw\n" +
			"  tandem run --firmware uefi --disk debian.raw --memory 1G\n" +
			"  tandem run --firmware fw_dynamic.bin --kernel u-boot.bin\n" +
			"  tandem run ./web --record boot.log && tandem replay boot.log",
		Args: args(0, 1, "at most one image"),
		RunE: func(c *cobra.Command, a []string) error {
			if signature != "" && v.ELF == "" {
				return usageError{errors.New("--signature works only with a test program: give one with --elf")}
			}
			if from == "" && c.Flags().Changed(assemble.KeepClockFlag) {
				return usageError{errors.New("--keep-clock works only with a snapshot: give one with --snapshot")}
			}
			if err := recordingOutput.mayReplace(record); err != nil {
				return err
			}
			if record != "" && v.given.Engine == vmspec.EngineKVM {
				return usageError{errors.New("--record: " + replay.NotOnKVM)}
			}
			if err := confine.check(); err != nil {
				return err
			}
			e, err := v.open()
			if err != nil {
				return err
			}
			var vm assemble.VM
			var m *machine.Machine
			var memory *ram.RAM
			if from != "" {
				vm, m, memory, err = v.Resume(from, len(a) == 1, c.Flags())
			} else {
				vm, m, memory, err = v.Start(a, c.Flags())
			}
			if err != nil {
				return err
			}
			defer memory.Close()
			vm.SetClock = from != "" && !keepClock
			vm.ResetOnCrash = v.Spec.OnCrash == vmspec.OnCrashReset
			return errors.Join(run(c.Context(), vm, m, memory, e, confine, record, signature), e.close(c.ErrOrStderr()))
		},
	}
	v.add(c.Flags(), vmspec.Run)
	confine.add(c.Flags())
	c.Flags().StringVar(&v.Variables, "variables", "", variablesUsage)
	c.Flags().StringVar(&record, "record", "", "record this run to a file, for tandem replay")
	c.Flags().BoolVar(&keepClock, assemble.KeepClockFlag, false, "with --snapshot: continue the guest's clock from the time of the snapshot, so that none of its timers expire")
	c.Flags().StringVar(&from, "snapshot", "", "resume this snapshot (DIRECTORY/NAME) instead of booting; each --disk names a new file to copy one of its disks to")
	c.Flags().StringVar(&signature, "signature", "", "with --elf: write the memory from begin_signature to end_signature to this file, as hexadecimal words")
	return c
}

// run runs an unprotected VM until it ends.
func run(ctx context.Context, vm assemble.VM, m *machine.Machine, memory *ram.RAM, e *engine, bounds confineFlag, record, signature string) error {
	for _, s := range vm.Slots {
		if s.Reads || s.Mode.Own() {
			return usageError{fmt.Errorf("--disk %s: reads=backup, mode=replicated and flush=both work only for a pair of a primary and a backup: leave them out", s.Disk)}
		}
	}
	alone := process.Alone{VM: vm.Described(), Engine: e.Engine, Record: record, Variables: vm.Variables, ResetOnCrash: vm.ResetOnCrash, Confine: bounds.enter,
		SetClock: vm.SetClock, Ended: func(code int) error { return ended(m, vm, signature, code) }}
	if signature != "" {
		alone.Writes = []string{filepath.Dir(signature)}
	}
	err := alone.Run(ctx, m, memory)
	if errors.Is(err, process.ErrLeft) {
		fmt.Fprintln(os.Stderr) // the prompt that follows has a line of its own
		return nil
	}
	return err
}

// ended turns the guest's exit code into the command's.
func ended(m *machine.Machine, vm assemble.VM, signature string, code int) error {
	if signature != "" {
		if err := writeSignature(m, vm, signature); err != nil {
			return err
		}
	}
	if code != 0 && vm.Config.Boot.ToHost != 0 {
		fmt.Fprintf(os.Stderr, "tandem: test %d failed\n", code)
		return exitError(min(code, maxTestStatus))
	}
	return exitStatus(code)
}

// What a process can return: the highest status, and the highest that a shell
// does not take for its own.
const (
	maxStatus     = 255
	maxTestStatus = 125
)

// exitStatus is the guest's exit code as that of the command.
func exitStatus(code int) error {
	if code == 0 {
		return nil
	}
	return exitError(min(code, maxStatus))
}

// writeSignature dumps what the architecture tests compare: 4-byte words in hex.
func writeSignature(m *machine.Machine, vm assemble.VM, path string) error {
	p := vm.Program
	if p.SignatureEnd <= p.SignatureBegin || p.SignatureEnd-p.SignatureBegin > vm.Config.RAM {
		return errors.New("the program has no symbols begin_signature and end_signature: build it for the architecture tests")
	}
	b := make([]byte, (p.SignatureEnd-p.SignatureBegin+3)&^3)
	if !m.Memory(p.SignatureBegin, b) {
		return errors.New("the signature is outside the guest's memory: give more --memory, or check the program's linker script")
	}
	var out bytes.Buffer
	for ; len(b) > 0; b = b[4:] {
		fmt.Fprintf(&out, "%02x%02x%02x%02x\n", b[3], b[2], b[1], b[0])
	}
	if err := os.WriteFile(path, out.Bytes(), 0o644); err != nil {
		return fmt.Errorf("--signature %s: %w; name a file that can be written", path, host.Why(err))
	}
	return nil
}

// vmFlags describe a virtual machine on the command line.
type vmFlags struct{ engineFlags }

// add defines the flags of a command that runs a VM: its settings, and flags that make no sense in a cluster.
func (v *vmFlags) add(f *pflag.FlagSet, in vmspec.Commands) {
	v.addFor(f, in)
	f.Uint32Var((*uint32)(&v.Version), "machine-version", 0, versionUsage)
	f.StringVar(&v.ELF, "elf", "", "bare-metal RISC-V ELF program to run in M-mode")
	f.StringArrayVar(&v.Forwards, "forward", nil, "forward a TCP port of the host to the guest, as HOST:PORT:GUESTPORT; may be repeated")
	f.StringVar(&v.DiscDir, "cdrom-dir", "", discDirUsage)
	f.StringVar(&v.Name, "name", "vm", "name of the VM, from which its MAC address is derived")
}

const variablesUsage = "with --firmware uefi: file that keeps the UEFI variables between runs; default: the first disk's path with .variables appended"

const versionUsage = "version of the virtual hardware, for a VM whose copies may run on an older tandem; 0 means the newest"
