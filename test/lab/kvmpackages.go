// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
)

const (
	stableSuite    = "trixie"
	backportsSuite = "trixie-backports"
)

// packageSet names files of Debian's packages that a test bed needs. They are kept in one directory of tandem's cache;
// remove that to get newer versions.
type packageSet struct {
	name      string
	suites    []string // a package comes from the first that has it
	packages  []string
	follow    *regexp.Regexp // their dependencies that are unpacked too, or nil
	libraries bool           // so are the shared libraries that they depend on
	files     *regexp.Regexp
}

var (
	libraryPackage = regexp.MustCompile(`^z?lib`)
	libraryFile    = regexp.MustCompile(`lib/x86_64-linux-gnu/(pulseaudio/)?[^/]*\.so[^/]*$`)
	busyboxPackage = packageSet{name: "busybox", suites: []string{stableSuite}, packages: []string{debian.BusyboxPackage}, files: regexp.MustCompile(`bin/busybox$`)}
)

// unpackedProgram returns the command that runs a program of a packageSet on the host.
func unpackedProgram(dir, name string) []string {
	return []string{filepath.Join(dir, "ld-linux-x86-64.so.2"), "--library-path", dir, filepath.Join(dir, name)}
}

// unpack returns the directory with the files.
func (b *KVMHost) unpack(s packageSet) string {
	b.T.Helper()
	Building.Lock()
	defer Building.Unlock()
	dir := filepath.Join(Must(os.UserCacheDir()), "tandem", "testbed", s.name+"-"+s.suites[0])
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	b.Must(os.MkdirAll(filepath.Dir(dir), 0o755))
	partial := Must(os.MkdirTemp(filepath.Dir(dir), "partial-"))
	defer func() { _ = os.RemoveAll(partial) }()
	names := slices.Clone(s.packages)
	for _, suite := range s.suites {
		var err error
		names, err = s.unpackFrom(b.T.Context(), suite, names, partial)
		b.Must(err)
	}
	if slices.ContainsFunc(names, func(name string) bool { return slices.Contains(s.packages, name) }) { // others are virtual
		b.T.Fatalf("the mirror lacks some of %v in %v", s.packages, s.suites)
	}
	if err := os.Rename(partial, dir); !errors.Is(err, fs.ErrExist) { // another test program may have been faster
		b.Must(err)
	}
	return dir
}

// unpackFrom unpacks the named packages and their dependencies, and returns those that the suite lacks.
func (s packageSet) unpackFrom(ctx context.Context, suite string, names []string, dir string) (lacking []string, err error) {
	o := debian.Options{Dir: dir, Arch: image.AMD64, Suite: suite}
	if err := o.Defaults(); err != nil {
		return nil, err
	}
	archive, unlock, err := o.OpenArchive(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	for i := 0; i < len(names); i++ {
		p := archive.Index.Package(names[i])
		if p == nil {
			lacking = append(lacking, names[i])
			continue
		}
		if p.Architecture == "all" && !slices.Contains(s.packages, p.Name) { // such as a library's translations
			continue
		}
		task := o.Progress.Start(p.Name, p.Size)
		file, err := archive.Deb(ctx, p, task)
		if task.Done(); err != nil {
			return nil, err
		}
		needs, err := deb.ParseRelations(p.Depends)
		if err = errors.Join(err, s.extract(file, p.Size, dir)); err != nil {
			return nil, fmt.Errorf("package %s: %w", p.Name, err)
		}
		for _, alternatives := range needs {
			name := alternatives[0].Name
			if wanted := s.libraries && libraryPackage.MatchString(name) || s.follow != nil && s.follow.MatchString(name); wanted && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return lacking, nil
}

// extract puts the wanted files of a package side by side into dir.
func (s packageSet) extract(file string, size int64, dir string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	data, err := deb.Data(f, size)
	if err != nil {
		return err
	}
	defer func() { _ = data.Close() }()
	return deb.Entries(data, func(e deb.Entry, r io.Reader) error {
		to, wanted := filepath.Join(dir, path.Base(e.Name)), s.files.MatchString(e.Name) || s.libraries && libraryFile.MatchString(e.Name)
		if _, err := os.Lstat(to); err == nil || !wanted {
			return nil
		}
		switch target := path.Base(e.Linkname); {
		case e.Typeflag == tar.TypeSymlink && target != path.Base(e.Name):
			return os.Symlink(target, to)
		case e.Typeflag == tar.TypeReg:
			content, err := io.ReadAll(r)
			return errors.Join(err, os.WriteFile(to, content, 0o755))
		}
		return nil
	})
}

// bedKernel is the directory with the kernel of a test bed and its modules.
type bedKernel string

func (b *KVMHost) kernel() bedKernel {
	b.T.Helper()
	suite := stableSuite
	if b.backports {
		suite = backportsSuite
	}
	return bedKernel(b.unpack(packageSet{name: "linux", suites: []string{suite}, packages: []string{"linux-image-cloud-amd64"},
		follow: regexp.MustCompile(`^linux-(image|binary|modules)-[0-9]`), files: regexp.MustCompile(`/vmlinuz[^/]*$|\.ko\.xz$`)}))
}

func (k bedKernel) path() string { return Must(filepath.Glob(filepath.Join(string(k), "vmlinuz*")))[0] }

type kernelModule struct {
	name, parameters string
	content          []byte
}

var moduleDependencies = regexp.MustCompile("\x00depends=([^\x00]+)")

// modules returns the wanted modules after those that they depend on. A name may be followed by parameters.
func (k bedKernel) modules(wanted []string) (list []kernelModule, err error) {
	for _, w := range wanted {
		if list, err = k.appendModule(list, w); err != nil {
			return nil, fmt.Errorf("module %s: %w", w, err)
		}
	}
	return list, nil
}

func (k bedKernel) appendModule(list []kernelModule, wanted string) ([]kernelModule, error) {
	name, parameters, _ := strings.Cut(wanted, " ")
	name = debian.ModuleName(name)
	files, err := filepath.Glob(filepath.Join(string(k), strings.ReplaceAll(name, "_", "?")+".ko.xz"))
	if len(files) == 0 || slices.ContainsFunc(list, func(m kernelModule) bool { return m.name == name }) {
		return list, err // it is built in, or in the list
	}
	packed, err := os.ReadFile(files[0])
	if err != nil {
		return nil, err
	}
	plain, err := deb.Decompress(".xz", bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(plain)
	if err = errors.Join(err, plain.Close()); err != nil {
		return nil, err
	}
	if m := moduleDependencies.FindSubmatch(content); m != nil {
		for dependency := range strings.SplitSeq(string(m[1]), ",") {
			if list, err = k.appendModule(list, dependency); err != nil {
				return nil, err
			}
		}
	}
	return append(list, kernelModule{name, parameters, content}), nil
}
