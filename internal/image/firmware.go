// SPDX-License-Identifier: Apache-2.0

package image

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"path"

	"tandem/internal/base/textfile"
	"tandem/internal/base/unpack"
	"tandem/internal/image/internal/fileio"
)

// The kinds of x86-64 firmware, as --firmware names them.
const (
	UEFI = "uefi"
	BIOS = "bios"
)

// FirmwareSource says where Debian has the two parts of a kind of firmware.
type FirmwareSource struct {
	Kind, Pkg string
	Parts     [2]string
}

var FirmwareSources = []FirmwareSource{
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
	b, err := textfile.Read(path, 2*maxFirmwarePart)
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
	for _, s := range FirmwareSources {
		code, err := readPart(z, s.Parts[0])
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		data, err := readPart(z, s.Parts[1])
		return &Firmware{s.Kind, code, data}, err
	}
	return nil, errors.New("the archive holds neither OVMF_CODE_4M.fd nor bios-256k.bin")
}

func readPart(z *zip.Reader, debianPath string) ([]byte, error) {
	f, err := z.Open(path.Base(debianPath))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := fileio.ReadAll(f, maxFirmwarePart)
	return b, fileio.Wrap(path.Base(debianPath), err)
}
