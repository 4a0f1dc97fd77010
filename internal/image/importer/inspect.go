// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"tandem/internal/base/unpack"
	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/part"
	"tandem/internal/image/tree"
)

// found is what starts an imported disk.
type found struct {
	version        string
	kernel, initrd []byte
	append         string
}

// volume is a file system on a disk, with its partition if it has one.
type volume struct {
	fs *ext4.Reader
	p  part.Partition
}

// device is how the kernel finds it without an initrd's help.
func (v volume) device() string {
	if v.p.Number == 0 {
		return "/dev/vda"
	}
	return "PARTUUID=" + v.p.ID
}

func (v volume) String() string {
	if v.p.Number == 0 {
		return "the disk"
	}
	return fmt.Sprintf("partition %d", v.p.Number)
}

// inspect finds the newest kernel on a disk, its initrd and its command line.
func inspect(d disk, arch image.Arch) (*found, error) {
	volumes, others, seen, err := volumes(d)
	if err != nil {
		return nil, err
	}
	var problems []error
	for _, v := range volumes {
		for _, dir := range kernelDirs {
			for _, k := range kernels(v.fs, dir) {
				f, err := load(v, dir, k, arch)
				if err != nil {
					problems = append(problems, fmt.Errorf("%s in %s: %w", path.Join(dir, k.name), v, err))
					continue
				}
				args := strings.Fields(f.append)
				if len(args) == 0 {
					args = boot.KernelArgs(v.fs, k.name)
				}
				f.append = commandLine(args, root(volumes, others), f.initrd != nil)
				return f, nil
			}
		}
	}
	var other *foreignError
	if len(problems) > 0 && errors.As(problems[0], &other) {
		return nil, other
	}
	switch {
	case len(problems) > 0 && arch == image.AMD64:
		return nil, fmt.Errorf("none of its kernels can be booted (%w)", problems[0])
	case len(problems) > 0:
		return nil, fmt.Errorf("none of its kernels can be booted (%w): import the riscv64 variant of the image, or use --boot uefi", problems[0])
	}
	return nil, fmt.Errorf("%w in it (%s), and nothing shows which machine it is for: give --firmware uefi or --firmware bios for x86-64, or --boot uefi for RISC-V", errNoKernel, seen)
}

var errNoKernel = errors.New("no kernel was found")

// volumes opens the ext4 file systems of a disk, and says what else is there.
func volumes(d disk) (list, others []volume, seen string, err error) {
	parts, err := part.Read(d, d.Size())
	if errors.Is(err, part.ErrNone) {
		parts, err = []part.Partition{{Size: d.Size()}}, nil
	}
	if err != nil {
		return nil, nil, "", err
	}
	var names []string
	for _, p := range parts {
		fs, err := ext4.OpenReader(sectionAt(d, p.Start, p.Size), p.Size)
		if err == nil {
			list = append(list, volume{fs, p})
			names = append(names, fmt.Sprintf("%s: ext4 %s", volume{fs, p}, fs.Label))
			continue
		}
		format := boot.FormatOf(sectionAt(d, p.Start, p.Size))
		if format.System {
			others = append(others, volume{nil, p})
		}
		names = append(names, fmt.Sprintf("%s: %s", volume{nil, p}, cmp.Or(format.Name, "not ext4")))
	}
	return list, others, strings.Join(names, "; "), nil
}

// root is the volume with the system, or the largest hope.
func root(list, others []volume) volume {
	for _, file := range []string{"/etc/os-release", "/usr/lib/os-release", "/etc/fstab", "/sbin/init"} {
		for _, v := range list {
			if v.fs.Exists(file) {
				return v
			}
		}
	}
	if len(others) > 0 { // the ext4 one is for booting
		return slices.MaxFunc(others, func(a, b volume) int { return cmp.Compare(a.p.Size, b.p.Size) })
	}
	return list[0]
}

// kernelDirs are where a file system may have them: /boot may be one of its own.
var kernelDirs = []string{"/boot", "/", "/boot/EFI/Linux", "/EFI/Linux", "/boot/efi/EFI/Linux"}

// kernel is a file whose name is that of a kernel.
type kernel struct{ name, version string }

var kernelNames = []string{"vmlinuz", "vmlinux", "Image"}

// kernels lists the kernels in a directory, the newest first, and names without a version last.
func kernels(fs *ext4.Reader, dir string) (list []kernel) {
	names, _ := fs.ReadDir(dir) // a directory that can't be listed has none
	for _, name := range names {
		stem, version, _ := strings.Cut(strings.TrimSuffix(name, ".efi"), "-")
		isKernel := slices.Contains(kernelNames, stem) || strings.HasSuffix(dir, "/Linux") && strings.HasSuffix(name, ".efi")
		if !isKernel || strings.Contains(version, "rescue") {
			continue
		}
		if n, err := fs.Lookup(path.Join(dir, name)); err != nil || n.Info().Kind() != tree.Directory {
			list = append(list, kernel{name, version})
		}
	}
	slices.SortStableFunc(list, func(a, b kernel) int {
		if (a.version == "") != (b.version == "") {
			return strings.Compare(b.version, a.version)
		}
		return deb.Compare(b.version, a.version)
	})
	return list
}

// initrdNames are how distributions call it, for a kernel's version or without.
var initrdNames = []string{"initrd.img-%s", "initramfs-%s.img", "initramfs-%s", "initrd-%s", "initrd-%s.img"}

func load(v volume, dir string, k kernel, arch image.Arch) (*found, error) {
	b, err := v.fs.ReadFile(path.Join(dir, k.name), debian.MaxKernel)
	if err != nil {
		return nil, err
	}
	f := &found{version: k.version}
	kernel, initrd, args, packed := unpack.Unified(b)
	if packed {
		b, f.initrd, f.append = kernel, initrd, args
	}
	if f.kernel, err = image.TraitsOf[arch].Raw(b); err != nil {
		if m := kernelMachine(b); m != "" && (m != amd64 || arch != image.AMD64) {
			err = &foreignError{m, fmt.Sprintf("%s in %s", path.Join(dir, k.name), v)}
		}
		return nil, err
	}
	if packed {
		return f, nil
	}
	names := []string{"initrd.img", "initrd", "initramfs"}
	if k.version != "" {
		names = nil
		for _, n := range initrdNames {
			names = append(names, fmt.Sprintf(n, k.version))
		}
	}
	for _, n := range names {
		b, err := v.fs.ReadFile(path.Join(dir, n), debian.MaxKernel)
		if err == nil && len(b) > 0 {
			f.initrd = b
			return f, nil
		}
		if err != nil && !errors.Is(err, ext4.ErrNotExist) {
			return nil, err
		}
	}
	return f, nil
}

// commandLine makes the boot loader's words ours: no variables of its own, a root
// that the kernel can find, and the console that we have.
func commandLine(args []string, root volume, initrd bool) string {
	var out []string
	console, hasRoot := "", false
	for _, w := range args {
		if strings.Count(w, `"`)%2 == 0 && strings.Count(w, "'")%2 == 0 {
			w = strings.NewReplacer(`"`, "", "'", "").Replace(w)
		}
		key, value, _ := strings.Cut(w, "=")
		switch {
		case strings.ContainsAny(w, "$`\"'"), w == "quiet", w == "splash", w == "---", key == "BOOT_IMAGE", key == "initrd":
			continue
		case key == "root" && !initrd && !strings.HasPrefix(value, "/dev/") && !strings.HasPrefix(value, "PARTUUID="):
			continue // only an initrd knows labels and the like
		case key == "root":
			hasRoot = true
		case key == "console":
			console = value
		}
		out = append(out, w)
	}
	if !hasRoot {
		out = append(out, "root="+root.device(), "rw")
	}
	if !strings.HasPrefix(console, "ttyS0") { // the last one is /dev/console
		out = append(out, "console=ttyS0")
	}
	if !slices.Contains(out, "no5lvl") { // see defaultAppend
		out = append(out, "no5lvl")
	}
	return strings.Join(out, " ")
}
