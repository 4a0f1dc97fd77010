// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"tandem/client"
	"tandem/internal/base/sandbox"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/bootload"
	"tandem/internal/host/process"
	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/importer"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/loader"
)

// ReadFile reads a file that the machine starts from; role is what it is for.
// No path is no file. With a shelf it is kept there.
func ReadFile(role, path string, shelf *host.Shelf) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	bad := func(err error) ([]byte, error) {
		return nil, fmt.Errorf("%s %s: %w; give the path of a file that can be read", role, path, host.Why(err))
	}
	f, err := os.Open(path)
	if err != nil {
		return bad(err)
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return bad(err)
	case st.IsDir():
		return bad(errors.New("it is a directory"))
	case st.Size() > core.MaxBootBytes:
		return bad(fmt.Errorf("it has %d MiB, and the limit is %d MiB", st.Size()>>20, core.MaxBootBytes>>20))
	}
	if st.Mode().IsRegular() {
		if kept := shelf.Read(f, core.MaxBootBytes); kept != nil {
			return kept, nil
		}
	}
	// A pipe or device has no size, and perhaps no end.
	in := bytes.NewBuffer(make([]byte, 0, st.Size()+bytes.MinRead))
	_, err = in.ReadFrom(io.LimitReader(f, core.MaxBootBytes+1))
	b := in.Bytes()
	switch {
	case err != nil:
		return bad(err)
	case len(b) == 0:
		return nil, fmt.Errorf("%s %s: the file is empty; download or build it again", role, path)
	case len(b) > core.MaxBootBytes:
		return bad(fmt.Errorf("it has more than %d MiB", core.MaxBootBytes>>20))
	}
	return b, nil
}

// exclusive refuses flags that contradict each other.
func (v *Settings) exclusive(image bool) error {
	if v.Spec.Kernel == "" && v.Spec.Firmware == "" && v.ELF == "" && !image {
		return usageError{errors.New("nothing to boot: give an IMAGE, --kernel, --firmware or --elf")}
	}
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"the IMAGE", image}, {"--firmware", v.Spec.Firmware != ""}, {"--kernel", v.Spec.Kernel != ""},
		{"--initrd", v.Spec.Initrd != ""}, {"--append", v.Spec.Append != ""},
	} {
		if v.ELF != "" && f.set {
			return usageError{fmt.Errorf("--elf runs a bare-metal program and boots nothing else: leave out %s", f.name)}
		}
	}
	return nil
}

// boot reads the files and chooses what the machine starts from.
func (v *Settings) boot(out *VM, img *image.Image) error {
	var kernel, initrd, firmware, elf []byte
	for _, f := range []struct {
		to         *[]byte
		role, path string
	}{
		{&kernel, "kernel", v.Spec.Kernel}, {&initrd, "initrd", v.Spec.Initrd},
		{&firmware, "firmware", v.Spec.Firmware}, {&elf, "program", v.ELF},
	} {
		var err error
		if *f.to, err = ReadFile(f.role, f.path, v.Files); err != nil {
			return err
		}
	}
	if v.ELF != "" {
		var err error
		if out.Program, err = loader.ELF(out.Config.RAM, elf); err != nil {
			return fmt.Errorf("%s: %w", v.ELF, err)
		}
		out.Config.Boot = out.Program.Boot
		return nil
	}
	// A built-in initrd replaces an image's, which was made for another kernel, but not --initrd.
	loaded, err := bootload.Load(context.Background(), bootload.Request{Firmware: firmware, Kernel: kernel, Initrd: initrd,
		RAM: out.Config.RAM, PreferBuiltIn: img != nil && v.Spec.Initrd == img.Initrd})
	switch {
	case loaded.KernelFailed:
		return fmt.Errorf("%s: %w", v.Spec.Kernel, err)
	case err != nil:
		return fmt.Errorf("%s: %w", cmp.Or(v.Spec.Firmware, v.Spec.Kernel), err)
	case loaded.Args != "": // they come first, so that an image's arguments and --append override them
		entry := boot.Entry{Args: loaded.Args}
		out.Config.Append = strings.TrimSpace(entry.CommandLine() + " " + out.Config.Append)
	}
	out.Config.Arch, out.Config.Boot = loaded.Arch, loaded.Boot
	for i, s := range loaded.Boot.Segments {
		out.Config.Boot.Segments[i].Data = v.Files.Keep(s.Data)
	}
	return nil
}

// checkArch refuses what was given for a guest of another architecture than the kernel's.
func (v *Settings) checkArch(arch core.Arch, img *image.Image) error {
	switch {
	case img != nil && string(img.Manifest.Arch()) != arch.String():
		return usageError{fmt.Errorf("the image is for %s, but the kernel %s is for %v: leave out --kernel and --firmware, or use an image for %v", img.Manifest.Arch(), v.Spec.Kernel, arch, arch)}
	case arch != core.AMD64 && v.Spec.UUID != "" && v.In == vmspec.Run:
		return usageError{fmt.Errorf("--uuid is only for amd64 guests, and this guest is for %v: leave out the flag", arch)}
	case arch == core.AMD64 && v.Spec.MMU != "":
		return usageError{fmt.Errorf("--mmu %s is only for RISC-V guests, and this guest is for amd64: leave out the flag", v.Spec.MMU)}
	}
	return nil
}

// GuestArch is the architecture of a cluster's VM as its record has it: empty for riscv64, and
// where neither image nor kernel is on this machine.
func GuestArch(s *client.Spec) string {
	arch := core.RISCV64.String()
	if s.Kernel != "" {
		if kernel, err := ReadFile("kernel", s.Kernel, nil); err == nil {
			loaded, _ := bootload.Load(context.Background(), bootload.Request{Kernel: kernel, RAM: machine.MaxRAM})
			arch = loaded.Arch.String()
		}
	} else if s.Image != "" {
		if img, err := OpenImage(s.Image); err == nil {
			arch = string(img.Manifest.Arch())
		}
	}
	if arch == core.RISCV64.String() {
		return ""
	}
	return arch
}

// loader is how a machine finds out what it starts whose image came with a boot loader of its own;
// nil for others, and where a kernel was given.
func (v *Settings) loader(img *image.Image) *process.Loader {
	if img.Manifest.Loader == "" || v.Spec.Kernel != "" || v.Spec.Initrd != "" || v.Spec.Firmware != "" {
		return nil
	}
	words := strings.TrimSpace(img.Manifest.Words + " " + v.Spec.Append)
	m := img.Manifest
	m.Words = words
	return &process.Loader{Read: func(disk io.ReaderAt, size int64) (*process.Start, error) {
		s, err := findStart.Run(context.Background(), m, io.NewSectionReader(disk, 0, size))
		s.Append = strings.TrimSpace(s.Append + " " + words)
		return &s, err
	}}
}

// findStart reads the file system and the boot loader's configuration on a guest's disk.
var findStart = sandbox.Define("boot-loader", func(m image.Manifest, disks []*io.SectionReader) (process.Start, error) {
	e, err := importer.Starts(&m, disks[0], disks[0].Size())
	if err != nil {
		return process.Start{}, err
	}
	return process.Start{Name: importer.Linux(e.Kernel) + ", chosen by " + e.From, Kernel: e.Kernel, Initrd: e.Initrd, Append: e.CommandLine()}, nil
})

// switchOn has the machine of an image start what its disk chooses now.
func (o *VM) switchOn(img *image.Image) {
	if o.Loader == nil {
		return
	}
	o.Loader.Keep = img.Dir
	p := o.Described()
	if _, err := p.SwitchOn(); err != nil {
		fmt.Fprintf(os.Stderr, "tandem: %v\n", err)
	}
	o.Config = p.Machine
}
