// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"tandem/internal/base/certs"
	"tandem/internal/image"
	"tandem/internal/image/debian"
)

// DebianFiles returns the files of Debian's packages whose paths match a pattern, by their base names.
func DebianFiles(t *testing.T, packages []string, patterns ...string) map[string][]byte {
	t.Helper()
	found, err := debian.PackageFiles(t.Context(), debian.Options{Arch: image.AMD64, Packages: packages}, func(name string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool { ok, _ := path.Match(p, name); return ok })
	})
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for name, content := range found {
		files[path.Base(name)] = content
	}
	return files
}

// WriteTree writes files below a new directory, and returns that directory.
func WriteTree(t *testing.T, files map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func RunTool(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v: %s", args, err, out)
	}
}

// MakeISO writes an ISO image with some files. flags are the flags of mkisofs, and more directories.
func MakeISO(t *testing.T, iso string, files map[string][]byte, flags ...string) {
	t.Helper()
	RunTool(t, slices.Concat([]string{"xorriso", "-as", "mkisofs", "-quiet", "-R", "-o", iso}, flags, []string{WriteTree(t, files)})...)
}

// MakeBootableISO writes an image that boots Linux as Debian's own do: through shim and GRUB under UEFI, and
// through ISOLINUX under BIOS. It has no partition table, so it boots only from a real CD-ROM drive.
// The contents of dirs are added.
func MakeBootableISO(t *testing.T, iso string, kernel, initrd []byte, commandLine string, dirs ...string) {
	t.Helper()
	loaders := DebianFiles(t, []string{"shim-signed", "grub-efi-amd64-signed", "isolinux", "syslinux-common"}, "usr/lib/shim/shimx64.efi.signed",
		"usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed", "usr/lib/ISOLINUX/isolinux.bin", "usr/lib/syslinux/modules/bios/ldlinux.c32")
	dir := WriteTree(t, map[string][]byte{"EFI/BOOT/BOOTX64.EFI": loaders["shimx64.efi.signed"], "EFI/BOOT/grubx64.efi": loaders["gcdx64.efi.signed"]})
	fat := filepath.Join(dir, "efi.img")
	RunTool(t, "mformat", "-C", "-T", "16384", "-h", "1", "-s", "32", "-i", fat, "::")
	RunTool(t, "mcopy", "-s", "-i", fat, filepath.Join(dir, "EFI"), "::")
	MakeISO(t, iso, map[string][]byte{
		"linux": kernel, "initrd": initrd, "efi.img": FileContent(t, fat),
		".disk/info":            []byte("GRUB finds its disc by this file\n"),
		"boot/grub/grub.cfg":    fmt.Appendf(nil, "linux /linux %s\ninitrd /initrd\nboot\n", commandLine),
		"isolinux/isolinux.bin": loaders["isolinux.bin"], "isolinux/ldlinux.c32": loaders["ldlinux.c32"],
		"isolinux/isolinux.cfg": fmt.Appendf(nil, "default linux\nlabel linux\nkernel /linux\nappend initrd=/initrd %s\n", commandLine),
	}, append([]string{"-b", "isolinux/isolinux.bin", "-no-emul-boot", "-boot-load-size", "4", "-boot-info-table", "-eltorito-alt-boot", "-e", "efi.img", "-no-emul-boot"}, dirs...)...)
}

func FileContent(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FirmwareFor returns a firmware file that the hosts of a lab can read. They have no route to a mirror.
func (l *Lab) FirmwareFor(kind string) string {
	l.T.Helper()
	cached, err := debian.FetchFirmware(l.T.Context(), kind, debian.Options{})
	if err != nil {
		l.T.Fatal(err)
	}
	RunTool(l.T, "install", "-m", "644", cached, l.Path(kind))
	return l.Path(kind)
}

func WriteIn(t *testing.T, dir, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// AssembleX86 makes a program of a file, in which some symbols are defined.
func AssembleX86(t *testing.T, source string, symbols map[string]uint64, linkerFlags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	as := []string{"x86_64-linux-gnu-as", "-o", program + ".o", source}
	for name, value := range symbols {
		as = append(as, "--defsym", fmt.Sprint(name, "=", value))
	}
	for _, command := range [][]string{as, append([]string{"x86_64-linux-gnu-ld", "-o", program, program + ".o"}, linkerFlags...)} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command[0], err, out)
		}
	}
	return program
}

// Authority makes a folder with the certificates of one VM.
func Authority(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	ca, err := certs.NewCA(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := ca.SavePair(dir, certs.Replica); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Executable writes a script.
func Executable(t *testing.T, script string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(file, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return file
}

// Building keeps tests that run beside each other from building the same twice.
var Building sync.Mutex

// GiveBIOS puts the firmware into a daemon's cache of downloads, because a lab has no route to a mirror.
func (l *Lab) GiveBIOS(host string) {
	file, err := debian.FetchFirmware(l.T.Context(), image.BIOS, debian.Options{})
	if err == nil {
		err = exec.Command("install", "-D", file, l.Path(host, "state", "downloads", "firmware", "bios.zip")).Run()
	}
	if err != nil {
		l.T.Fatal(err)
	}
}
