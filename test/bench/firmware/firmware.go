// SPDX-License-Identifier: Apache-2.0

// Package firmware is the benchmark's set "firmware": the time from power-on to GRUB's menu, in tandem and in
// QEMU's emulation. Both run the same firmware and disks, and rounds alternate between them.
package firmware

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"tandem/internal/host/term"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/test/bench/results"
)

// Set is the value of --set that chooses this benchmark.
const Set = "firmware"

const (
	menuTitle = "GNU" // SeaBIOS may put control codes between the words of "GNU GRUB"
	patience  = 5 * time.Minute
)

// rows are the kinds of firmware. A row's script makes the file "disk" from the files of its packages. QEMU finds
// the two parts of the firmware in the files "code" and "data".
var rows = []struct {
	kind, name string
	packages   []string
	script     string
	qemu       []string
}{
	{
		image.UEFI, "OVMF, shim and GRUB", []string{"shim-signed", "grub-efi-amd64-signed"},
		`install -D usr/lib/shim/shimx64.efi.signed EFI/BOOT/BOOTX64.EFI
		install -D usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed EFI/BOOT/grubx64.efi
		mkdir EFI/debian && echo 'menuentry Linux { true }' >EFI/debian/grub.cfg
		mformat -C -i disk -T 65536 -h 64 -s 32 :: && mcopy -s -i disk EFI ::`,
		[]string{"-drive", "if=pflash,format=raw,readonly=on,file=code", "-drive", "if=pflash,format=raw,snapshot=on,file=data"},
	},
	{
		image.BIOS, "SeaBIOS and GRUB", []string{"grub-rescue-pc"},
		"cp usr/lib/grub-rescue/grub-rescue-cdrom.iso disk",
		[]string{"-bios", "code", "-global", "VGA.romfile=data"},
	},
}

// Run measures all rows and prints each time.
func Run(ctx context.Context, args []string, out io.Writer) error {
	f := pflag.NewFlagSet("bench --set "+Set, pflag.ContinueOnError)
	f.String("set", Set, "what to run")
	rounds := f.Uint("rounds", 5, "how often each emulator boots")
	tandem := f.String("tandem", "bin/tandem", "the tandem to measure")
	qemu := f.String("qemu", "qemu-system-x86_64", "the QEMU to measure")
	if err := f.Parse(args); err != nil {
		return err
	}
	program, err := filepath.Abs(*tandem)
	if err != nil {
		return err
	}
	w := results.New(out, Set)
	for _, row := range rows {
		dir, err := os.MkdirTemp("", "tandem-bench-")
		if err != nil {
			return err
		}
		if err = prepare(ctx, dir, row.kind, row.packages, row.script); err == nil {
			err = measure(ctx, w, row.name, dir, max(*rounds, 1),
				[]string{program, "run", "--firmware", row.kind, "--memory", "512M", "--network", "none", "--disk", "disk"},
				append([]string{*qemu, "-M", "q35", "-accel", "tcg", "-cpu", "max", "-m", "512", "-nographic", "-nic", "none",
					"-drive", "if=virtio,format=raw,file=disk"}, row.qemu...))
		}
		if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
	}
	return nil
}

// prepare writes a row's firmware and disk into dir.
func prepare(ctx context.Context, dir, kind string, packages []string, script string) error {
	path, err := debian.FetchFirmware(ctx, kind, debian.Options{})
	if err != nil {
		return err
	}
	firmware, err := image.ReadFirmware(path)
	if err != nil {
		return err
	}
	files, err := debian.PackageFiles(ctx, debian.Options{Arch: image.AMD64, Packages: packages}, func(string) bool { return true })
	if err != nil {
		return err
	}
	files["code"], files["data"] = firmware.Code, firmware.Data
	for name, content := range files {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, content, 0o644)); err != nil {
			return err
		}
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("make the disk: %w: %s", err, said)
	}
	return nil
}

// measure prints each emulator's time to the menu in each round.
func measure(ctx context.Context, w *results.Writer, row, dir string, rounds uint, tandem, qemu []string) error {
	for range rounds {
		for i, command := range [][]string{tandem, qemu} {
			_ = os.Remove(filepath.Join(dir, "disk"+image.VariablesSuffix)) // each boot is the first, as in QEMU
			t, err := timeToMenu(ctx, dir, command)
			if err != nil {
				return err
			}
			w.Add(row, []string{"tandem", "qemu"}[i], results.Figures{results.Seconds: t.Seconds()})
		}
	}
	return nil
}

func timeToMenu(ctx context.Context, dir string, command []string) (time.Duration, error) {
	ctx, stop := context.WithTimeout(ctx, patience)
	defer stop()
	console := &console{stop: stop}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, console, console
	began := time.Now()
	if err := cmd.Run(); console.menuAt.IsZero() {
		return 0, errors.Join(fmt.Errorf("%s showed no menu, but %q", command[0], console.text[max(len(console.text)-500, 0):]), err)
	}
	return console.menuAt.Sub(began), nil
}

// console ends a run when the menu appears.
type console struct {
	text   []byte
	menuAt time.Time
	stop   func()
}

func (c *console) Write(b []byte) (int, error) {
	const overlap = 64 // enough for the title, with cursor movements between its letters
	from := max(len(c.text)-overlap, 0)
	if c.text = append(c.text, b...); c.menuAt.IsZero() && strings.Contains(term.JoinWords(string(c.text[from:])), menuTitle) {
		c.menuAt = time.Now()
		c.stop()
	}
	return len(b), nil
}
