// SPDX-License-Identifier: Apache-2.0

package image

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"tandem/unpack"
)

// The firmware of an x86-64 guest has two parts. They are kept together in one zip archive, the
// firmware file, so that one hash pins both, and so that they travel between hosts as a kernel does.

// The kinds of x86-64 firmware, as --firmware names them.
const (
	UEFI = "uefi"
	BIOS = "bios"
)

// firmwareSource says where Debian has the two parts of a kind of firmware.
type firmwareSource struct {
	kind, pkg string
	parts     [2]string
}

var firmwareSources = []firmwareSource{
	{UEFI, "ovmf", [2]string{"usr/share/OVMF/OVMF_CODE_4M.fd", "usr/share/OVMF/OVMF_VARS_4M.fd"}},
	{BIOS, "seabios", [2]string{"usr/share/seabios/bios-256k.bin", "usr/share/seabios/vgabios-stdvga.bin"}},
}

const maxFirmwarePart = 16 << 20

// VariablesSuffix turns the path of a disk into that of the UEFI variables which tandem run keeps beside it.
const VariablesSuffix = ".variables"

// Firmware is the content of a firmware file.
type Firmware struct {
	Kind string // UEFI or BIOS
	Code []byte
	Data []byte // the initial UEFI variables, or the video BIOS
}

// IsFirmwareKind reports whether a value of --firmware names x86-64 firmware rather than a file.
func IsFirmwareKind(name string) bool { return name == UEFI || name == BIOS }

// IsFirmwareFile reports whether a path leads to x86-64 firmware. RISC-V firmware is never a zip archive.
func IsFirmwareFile(path string) bool {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() { // A pipe can be read only once.
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 4)
	_, err = io.ReadFull(f, head)
	return err == nil && unpack.Detect(head) == unpack.Zip
}

// ReadFirmware reads the firmware file at a path.
func ReadFirmware(path string) (*Firmware, error) {
	b, err := readLimited(path, 2*maxFirmwarePart)
	if err != nil {
		return nil, err
	}
	return ParseFirmware(b)
}

// ParseFirmware reads a firmware file, and verifies its checksums.
func ParseFirmware(b []byte) (*Firmware, error) {
	z, err := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		return nil, err
	}
	for _, s := range firmwareSources {
		code, err := readPart(z, s.parts[0])
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		data, err := readPart(z, s.parts[1])
		return &Firmware{s.kind, code, data}, err
	}
	return nil, errors.New("the archive holds neither OVMF_CODE_4M.fd nor bios-256k.bin")
}

func readPart(z *zip.Reader, debianPath string) ([]byte, error) {
	f, err := z.Open(path.Base(debianPath))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := readAll(f, maxFirmwarePart)
	return b, wrap(path.Base(debianPath), err)
}

// FetchFirmware returns the path of the firmware file of a kind. The first call makes the file from
// Debian's package. Later calls find it in the cache and need no mirror, so that a VM's firmware does
// not change from one start to the next.
func FetchFirmware(ctx context.Context, kind string, o Options) (string, error) {
	cache, err := cacheDir(o.CacheDir)
	if err != nil {
		return "", err
	}
	file := filepath.Join(cache, "firmware", kind+".zip")
	if f, err := ReadFirmware(file); err == nil && f.Kind == kind {
		return file, nil
	}
	for _, s := range firmwareSources {
		if s.kind == kind {
			return file, withoutMirrorFlag(s.fetch(ctx, o, file), o)
		}
	}
	return "", fmt.Errorf("unknown firmware %q: choose %s or %s", kind, UEFI, BIOS)
}

// fetch writes the firmware file. Its bytes depend only on the two parts.
func (s firmwareSource) fetch(ctx context.Context, o Options, file string) error {
	o.Arch, o.Suite, o.Packages = AMD64, "", []string{s.pkg}
	files, err := PackageFiles(ctx, o, func(name string) bool { return name == s.parts[0] || name == s.parts[1] })
	if err != nil {
		return err
	}
	return writeTo(file, func(w io.Writer) error {
		z := zip.NewWriter(w)
		for _, name := range s.parts {
			if len(files[name]) == 0 {
				return fmt.Errorf("package %s has no file /%s", s.pkg, name)
			}
			part, err := z.CreateHeader(&zip.FileHeader{Name: path.Base(name), Method: zip.Store})
			if err != nil {
				return err
			}
			if _, err := part.Write(files[name]); err != nil {
				return err
			}
		}
		return z.Close()
	})
}

// withoutMirrorFlag rewrites the advice in an error for the commands that fetch firmware but have no --mirror.
func withoutMirrorFlag(err error, o Options) error {
	if err == nil || o.Dir != "" {
		return err
	}
	return errors.New(strings.ReplaceAll(err.Error(), "--mirror", "the environment variable "+MirrorVar))
}

// pcFirmware makes an imported disk boot through x86-64 firmware, which becomes a file of the image.
func (o *ImportOptions) pcFirmware(ctx context.Context, tmp string, m *Manifest) error {
	o.Archive.Arch = AMD64
	file, err := FetchFirmware(ctx, o.Firmware, o.Archive)
	if err != nil {
		return err
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	m.Source += ", by " + strings.ToUpper(o.Firmware) + " firmware"
	return writeFile(filepath.Join(tmp, "firmware"), b)
}
