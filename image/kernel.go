// SPDX-License-Identifier: Apache-2.0

package image

import (
	"archive/tar"
	"bytes"
	"cmp"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"tandem/image/deb"
	"tandem/unpack"
)

const (
	maxKernel  = unpack.MaxKernel
	maxModule  = 64 << 20
	maxModules = 1 << 30 // all of them, as the package has them
)

// bootFiles is what a guest needs of a kernel package.
type bootFiles struct {
	version string
	kernel  []byte   // raw Image
	modules []module // in the order to load them
}

type module struct {
	name string
	elf  []byte
}

// kernelPackage finds the package that holds the kernel: the one asked for, or the one that
// the package without a version in its name depends on.
func (b *builder) kernelPackage() (*deb.Package, error) {
	x, meta := b.archive.index, cmp.Or(b.opt.Kernel, b.traits().kernel)
	p := x.Package(meta)
	if p == nil && b.opt.Kernel != "" {
		return nil, fmt.Errorf("kernel package %s is not in the archive for %s: check its name, for example %s", meta, b.opt.Arch, b.traits().kernel)
	}
	if p == nil {
		return nil, fmt.Errorf("package %s is not in the archive: name another mirror with --mirror", meta)
	}
	groups, err := deb.ParseRelations(p.Depends)
	if err != nil {
		return nil, fmt.Errorf("package %s: %w", meta, err)
	}
	for _, g := range groups {
		if k := x.Package(g[0].Name); k != nil && strings.HasPrefix(k.Name, "linux-image-") {
			return k, nil
		}
	}
	if strings.HasPrefix(b.opt.Kernel, "linux-image-") {
		return p, nil // by its version
	}
	return nil, fmt.Errorf("package %s names no kernel package that is in the archive", meta)
}

// readKernel takes the kernel and the modules we want out of the data archive
// of a kernel package.
func readKernel(data io.Reader, t traits) (*bootFiles, error) {
	var b bootFiles
	packed := map[string]packedModule{}
	builtin := map[string]bool{}
	room := int64(maxModules)
	err := deb.Entries(data, func(e deb.Entry, r io.Reader) error {
		dir, base := path.Split(e.Name)
		_, inModules, _ := strings.Cut(dir, "lib/modules/")
		switch {
		case e.Typeflag != tar.TypeReg:
			return nil
		case dir == "boot/" && strings.HasPrefix(base, "vmlinu"):
			_, b.version, _ = strings.Cut(base, "-")
			raw, err := readAll(r, maxKernel)
			if err == nil {
				b.kernel, err = t.raw(raw)
			}
			return wrap(e.Name, err)
		case base == "modules.builtin":
			text, err := readAll(r, 1<<20)
			for line := range strings.Lines(string(text)) {
				builtin[moduleName(strings.TrimSpace(line))] = true
			}
			return wrap(e.Name, err)
		case inModules != "" && strings.Contains(base, ".ko"):
			p, err := readAll(r, min(maxModule, room))
			room -= int64(len(p))
			packed[moduleName(base)] = packedModule{base, p}
			return wrap(e.Name, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if b.kernel == nil {
		return nil, errors.New("the package holds no kernel in /boot")
	}
	return &b, b.loadModules(t.modules, packed, builtin)
}

type packedModule struct {
	file string
	data []byte
}

// moduleName is what the kernel calls the module in a file.
func moduleName(file string) string {
	name, _, _ := strings.Cut(path.Base(file), ".ko")
	return strings.ReplaceAll(name, "-", "_")
}

// loadModules unpacks what is wanted and what that depends on, depth first.
func (b *bootFiles) loadModules(wanted []wantedModule, packed map[string]packedModule, builtin map[string]bool) error {
	seen := map[string]bool{}
	var load func(name string, required bool) error
	load = func(name string, required bool) error {
		if seen[name] || builtin[name] {
			return nil
		}
		seen[name] = true
		p, ok := packed[name]
		if !ok {
			if required {
				return fmt.Errorf("kernel %s has no module %s", b.version, name)
			}
			return nil
		}
		m, err := p.unpack()
		if err != nil {
			return wrap("module "+name, err)
		}
		needs, before := m.dependencies()
		for _, n := range before {
			if err := load(n, false); err != nil {
				return err
			}
		}
		for _, n := range needs {
			if err := load(n, true); err != nil {
				return err
			}
		}
		b.modules = append(b.modules, m)
		return nil
	}
	for _, w := range wanted {
		if err := load(w.name, w.required); err != nil {
			return err
		}
	}
	return nil
}

func (p packedModule) unpack() (module, error) {
	r, err := deb.Decompress(p.file, bytes.NewReader(p.data))
	if err != nil {
		return module{}, err
	}
	defer r.Close()
	b, err := readAll(r, maxModule)
	if err == nil {
		b, err = strip(b)
	}
	return module{moduleName(p.file), b}, err
}

// dependencies reads a module's .modinfo: what must be loaded before it, and
// what should be (softdep).
func (m module) dependencies() (needs, before []string) {
	f, err := elf.NewFile(bytes.NewReader(m.elf))
	if err != nil {
		return nil, nil
	}
	s := f.Section(".modinfo")
	if s == nil {
		return nil, nil
	}
	info, err := s.Data()
	if err != nil {
		return nil, nil
	}
	for field := range strings.SplitSeq(string(info), "\x00") {
		key, value, _ := strings.Cut(field, "=")
		switch key {
		case "depends":
			needs = strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
		case "softdep":
			pre, _, _ := strings.Cut(value, "post:")
			before = append(before, strings.Fields(strings.TrimPrefix(pre, "pre:"))...)
		}
	}
	for _, list := range [][]string{needs, before} {
		for i := range list {
			list[i] = strings.ReplaceAll(list[i], "-", "_")
		}
	}
	return needs, before
}

// The magic of a kernel's header (Documentation/arch/riscv/boot-image-header.rst).
const (
	imageMagicAt = 56
	imageMagic   = "RSC\x05"
)

// rawImage returns the Image that a boot loader would have unpacked.
func rawImage(b []byte) ([]byte, error) {
	b, err := unpack.Kernel(b, unpack.Gzip)
	if err == nil && !isImage(b) {
		return nil, errors.New("not a RISC-V Linux Image, gzip or EFI zboot")
	}
	return b, err
}

func isImage(b []byte) bool {
	return len(b) >= 64 && string(b[imageMagicAt:imageMagicAt+4]) == imageMagic
}

func readAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("larger than %d bytes", limit)
	}
	return b, err
}

func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// write keeps what was taken as a tar of its own, so that the next build need
// not unpack the package; readBoot reads it.
func (b *bootFiles) write(w io.Writer) error {
	t := tar.NewWriter(w)
	files := []module{{"version", []byte(b.version)}, {"kernel", b.kernel}}
	for _, f := range slices.Concat(files, b.modules) {
		if err := t.WriteHeader(&tar.Header{Name: f.name, Mode: 0o644, Size: int64(len(f.elf))}); err != nil {
			return err
		}
		if _, err := t.Write(f.elf); err != nil {
			return err
		}
	}
	return t.Close()
}

func readBoot(r io.Reader) (*bootFiles, error) {
	var b bootFiles
	err := deb.Entries(r, func(e deb.Entry, r io.Reader) error {
		data, err := readAll(r, maxKernel)
		switch e.Name {
		case "version":
			b.version = string(data)
		case "kernel":
			b.kernel = data
		default:
			b.modules = append(b.modules, module{e.Name, data})
		}
		return err
	})
	if err == nil && len(b.kernel) == 0 {
		err = errors.New("no kernel")
	}
	return &b, err
}
