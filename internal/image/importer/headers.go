// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"tandem/internal/base/sandbox"
	"tandem/internal/image/qcow2"
	"tandem/internal/image/vmdef"
)

// references are the other files of a disk, as the sandbox finds them in one file's header.
type references struct {
	Format, BaseFormat string
	Base               oldPath
	Descriptor         []descriptorPiece // of a VMDK whose data is in other files
}

// oldPath is a path on the old host, as it is stored and in UTF-8.
type oldPath struct {
	Stored  []byte
	Decoded string
}

// descriptorPiece is the text up to the name of an extent, or up to the end.
type descriptorPiece struct {
	Text   []byte
	Extent *oldPath
}

// readReferences takes the file's format, or finds it out if that is empty.
var readReferences = sandbox.Define("references", func(format string, files []*io.SectionReader) (r references, _ error) {
	head := readSome(files[0], 0, maxDescriptor)
	r.Format = cmp.Or(format, formatOf(head))
	h, err := readHeader(files[0], r.Format, head)
	if err != nil {
		return r, err
	}
	if lineageOf(files[0], r.Format, h).Differencing {
		return r, errDifferencing
	}
	if r.Base, r.BaseFormat = (oldPath{[]byte(h.base), h.decode(h.base)}), h.baseFormat; h.descriptor == nil {
		return r, nil
	}
	at := 0
	for _, m := range vmdkExtent.FindAllSubmatchIndex(h.descriptor, maxExtents+2) { // so many are refused
		name := h.descriptor[m[4]:m[5]]
		r.Descriptor, at = append(r.Descriptor, descriptorPiece{h.descriptor[at:m[4]], &oldPath{name, h.decode(string(name))}}), m[5]
	}
	r.Descriptor = append(r.Descriptor, descriptorPiece{Text: h.descriptor[at:]})
	return r, nil
})

// header is what a disk's file says about other files.
type header struct {
	base, baseFormat string
	descriptor       []byte // of a VMDK whose data is in other files
	text             []byte // that declares the encoding of the names
}

func (h header) decode(name string) string { return string(vmdef.Decode([]byte(name), h.text)) }

func readHeader(s *io.SectionReader, format string, head []byte) (header, error) {
	switch format {
	case "qcow2":
		name, baseFormat, err := qcow2.Backing(head)
		return header{base: name, baseFormat: baseFormat}, err
	case "vmdk":
		return readVMDK(s, head)
	case "raw", "vpc", "vhdx", "vdi", "parallels":
	default:
		return header{}, fmt.Errorf("it needs a disk in the format %.20q: %s", format, plainCopy)
	}
	return header{}, nil
}

func readVMDK(s *io.SectionReader, head []byte) (h header, err error) {
	const atDescriptor = 28
	switch h.text = head; {
	case bytes.HasPrefix(head, []byte("KDMV")) && len(head) >= atDescriptor+8:
		h.text = readSome(s, int64(binary.LittleEndian.Uint64(head[atDescriptor:])<<9), maxDescriptor)
	case bytes.HasPrefix(head, []byte("COWD")):
		h.text = readSome(s, 512, maxDescriptor)
	}
	h.text, _, _ = bytes.Cut(h.text, []byte{0})
	if vmdkKey.Match(h.text) {
		return h, errors.New("it is encrypted, and only VMware can read it: decrypt the machine there, and copy it again")
	}
	if onlyDescribes(head) || !bytes.HasPrefix(head, []byte("KDMV")) && !bytes.HasPrefix(head, []byte("COWD")) {
		if h.descriptor = h.text; !strings.HasPrefix(string(h.text), "#") { // qemu-img must not take the copy for anything else
			h.descriptor = append([]byte("#\n"), h.text...)
		}
	}
	if m := vmdkParent.FindSubmatch(h.text); m != nil {
		h.base, h.baseFormat = string(m[1]), "vmdk"
	}
	return h, nil
}

// onlyDescribes reports whether a file is a sparse VMDK without a capacity, whose data is where its descriptor says.
func onlyDescribes(head []byte) bool {
	const atCapacity = 12
	return bytes.HasPrefix(head, []byte("KDMV")) && len(head) >= atCapacity+8 && binary.LittleEndian.Uint64(head[atCapacity:]) == 0
}

// readSome returns as many bytes from an offset as a file has, up to a limit.
func readSome(s io.ReaderAt, at int64, limit int) []byte {
	b := make([]byte, limit)
	n, _ := s.ReadAt(b, at) // whoever reads the disk reports errors
	return b[:n]
}
