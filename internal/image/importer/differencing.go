// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

// Hyper-V and VirtualBox keep what a guest writes after a snapshot in a differencing disk. qemu-img can't follow those to
// their bases, so they are read only far enough to tell which disks belong together.
//
// Sources: Microsoft's Virtual Hard Disk Image Format Specification and [MS-VHDX].

// lineage says how a disk's file is related to others. What its format does not record is empty.
type lineage struct {
	ID       string // of this disk
	BaseID   string
	BaseName string // the path of the base on the old host
	// Differencing says that the file holds only changes, and that qemu-img can't add the base to them.
	Differencing bool
}

// mergeAdvice says how a machine's differencing disks become one disk with its newest data.
const mergeAdvice = "on the old host, delete the machine's snapshots or checkpoints, which merges them, or clone the disk (Convert-VHD, VBoxManage clonemedium); then import the result"

var errDifferencing = errors.New("it holds only the changes since a snapshot, and its base only the older data: " + mergeAdvice)

var vmdkUUID = regexp.MustCompile(`(?im)^\s*ddb\.uuid\.(image|parent)\s*=\s*"([0-9a-f-]+)"`)

// lineageOf reads the lineage of a file with the given header.
func lineageOf(s *io.SectionReader, format string, h header) (l lineage) {
	switch format {
	case "vpc":
		return vhdLineage(s)
	case "vhdx":
		return vhdxLineage(s)
	case "vdi":
		return vdiLineage(s)
	}
	for _, m := range vmdkUUID.FindAllSubmatch(h.text, -1) {
		if id := string(m[2]); strings.EqualFold(string(m[1]), "image") {
			l.ID = id
		} else if strings.Trim(id, "0-") != "" {
			l.BaseID = id
		}
	}
	l.BaseName, l.Differencing = h.decode(h.base), l.BaseID != "" && h.base == ""
	return l
}

// vhdLineage also reads a VHD of fixed size, which has only a footer.
func vhdLineage(s *io.SectionReader) (l lineage) {
	const size, atHeader, atType, atID, atBaseID, atBaseName, differencing = 512, 16, 60, 68, 40, 64, 4
	footer := readPadded(s, 0, size)
	if !bytes.HasPrefix(footer, []byte(vhdMagic)) {
		footer = readPadded(s, s.Size()-size, size)
	}
	if !bytes.HasPrefix(footer, []byte(vhdMagic)) {
		return l
	}
	l.ID = idOf(footer[atID:])
	if l.Differencing = binary.BigEndian.Uint32(footer[atType:]) == differencing; l.Differencing {
		h := readPadded(s, int64(binary.BigEndian.Uint64(footer[atHeader:])), atBaseName+size)
		l.BaseID, l.BaseName = idOf(h[atBaseID:]), fromUTF16(h[atBaseName:], unicode.BigEndian)
	}
	return l
}

const vhdMagic = "conectix"

func vdiLineage(s *io.SectionReader) lineage {
	const atID, atBaseID = 0x188, 0x1a8
	h := readPadded(s, 0, 512)
	base := idOf(h[atBaseID:])
	return lineage{ID: idOf(h[atID:]), BaseID: base, Differencing: base != ""}
}

// The GUIDs of a VHDX's metadata region and of the item in it that locates the base, as they are stored.
const (
	vhdxMetadata = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e"
	vhdxLocator  = "\x2d\x5f\xd3\xa8\x0b\xb3\x4d\x45\xab\xf7\xd3\xd8\x48\x34\xab\x0c"
)

func vhdxLineage(s *io.SectionReader) (l lineage) {
	const atRegions, tableSize, atCount, atPairs, pairSize = 192 << 10, 64 << 10, 18, 20, 12
	le := binary.LittleEndian
	region := vhdxEntry(readPadded(s, atRegions, tableSize)[16:], vhdxMetadata)
	if region == nil {
		return l
	}
	metadata := int64(le.Uint64(region))
	item := vhdxEntry(readPadded(s, metadata, tableSize)[32:], vhdxLocator)
	if item == nil {
		return l
	}
	locator := readPadded(s, metadata+int64(le.Uint32(item)), tableSize)
	text := func(at uint32, n uint16) string {
		return fromUTF16(locator[min(at, tableSize):min(uint64(at)+uint64(n), tableSize)], unicode.LittleEndian)
	}
	for i := range min(int(le.Uint16(locator[atCount:])), 16) {
		if pair := locator[atPairs+i*pairSize:]; strings.HasSuffix(text(le.Uint32(pair), le.Uint16(pair[8:])), "_path") {
			l.BaseName = text(le.Uint32(pair[4:]), le.Uint16(pair[10:]))
		}
	}
	l.Differencing = true
	return l
}

// vhdxEntry returns what follows a GUID in a table of regions or metadata items, or nil if the table lacks it.
func vhdxEntry(table []byte, guid string) []byte {
	const entrySize = 32
	for ; len(table) >= entrySize; table = table[entrySize:] {
		if string(table[:len(guid)]) == guid {
			return table[len(guid):entrySize]
		}
	}
	return nil
}

// idOf returns the UUID at the start of b, or "" if it is zero.
func idOf(b []byte) string {
	if id := [16]byte(b); id != [16]byte{} {
		return fmt.Sprintf("%x", id)
	}
	return ""
}

func fromUTF16(b []byte, order unicode.Endianness) string {
	b, _ = unicode.UTF16(order, unicode.IgnoreBOM).NewDecoder().Bytes(b) // bytes without a meaning are replaced
	return strings.TrimRight(string(b), "\x00")
}

// readPadded returns n bytes from an offset, with zeros where the file has none.
func readPadded(s *io.SectionReader, at int64, n int) []byte { return readSome(s, at, n)[:n] }
