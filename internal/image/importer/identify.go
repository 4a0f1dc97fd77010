// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"tandem/internal/base/sandbox"
	"tandem/internal/base/unpack"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/qcow2"
	"tandem/internal/image/vma"
	"tandem/internal/image/vmdef"
)

// fileKind is what a file holds.
type fileKind int

const (
	rawFile fileKind = iota
	qcow2File
	foreignFile // a disk that qemu-img must convert
	backupFile
	tarFile
)

// identity is what the sandbox finds in the first and the last bytes of a file.
type identity struct {
	Kind         fileKind
	Size         int64  // of the disk in a raw or qcow2 file
	Stored       int64  // bytes of the file without a footer
	Name, Format string // of a foreign file, for people and for qemu-img
	Describes    bool   // it looks like a machine's description
}

// identify says what a file holds. Describes is valid after an error too.
func identify(ctx context.Context, f *os.File) (identity, error) {
	all, err := contentOf(f)
	if err != nil {
		return identity{}, err
	}
	return identifyFile.Run(ctx, struct{}{}, all)
}

// contentOf returns all bytes of a file or a block device.
func contentOf(f *os.File) (*io.SectionReader, error) {
	if st, err := f.Stat(); err == nil && st.IsDir() {
		return nil, errors.New("this is a directory: give a raw disk or qcow2 file")
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("%w: give a raw disk or qcow2 file", fileio.Why(err))
	}
	return io.NewSectionReader(f, 0, size), nil
}

var identifyFile = sandbox.Define("identify", func(_ struct{}, files []*io.SectionReader) (identity, error) {
	head := make([]byte, 64<<10)
	n, err := files[0].ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return identity{}, fileio.Why(err)
	}
	id, err := identifyDisk(files[0], head[:min(n, 512)])
	id.Describes = vmdef.Is(head[:n])
	return id, err
})

func identifyDisk(f *io.SectionReader, head []byte) (identity, error) {
	if vma.Is(whole(f)) {
		return identity{Kind: backupFile}, nil
	}
	switch format := unpack.Detect(head); format {
	case unpack.Gzip, unpack.XZ, unpack.Zstd, unpack.Bzip2, unpack.LZ4, unpack.LZO:
		return identity{}, fmt.Errorf("it is compressed with %s: unpack it first, with %s", format, format.Command())
	case unpack.Zip, unpack.SevenZip, unpack.RAR:
		return identity{}, fmt.Errorf("it is a %s archive: unpack it first, with %s", format, format.Command())
	default: // no disk is distributed in the other formats
	}
	if other := otherDisk(head); other != nil {
		return identity{Kind: foreignFile, Name: other.kind, Format: other.format}, nil
	}
	if len(head) > 262 && string(head[257:262]) == "ustar" {
		return identity{Kind: tarFile}, nil
	}
	size := withoutFooter(f)
	if !bytes.HasPrefix(head, []byte(qcow2.Magic)) {
		return identity{Kind: rawFile, Size: size, Stored: size}, checkDiskSize(size)
	}
	d, err := qcow2.Open(f, size)
	switch {
	case errors.Is(err, qcow2.ErrBacking):
		return identity{Kind: foreignFile, Name: "a qcow2 disk with a backing file", Format: "qcow2"}, nil
	case err != nil:
		return identity{}, err
	}
	return identity{Kind: qcow2File, Size: d.Size(), Stored: size}, nil
}

// withoutFooter returns the size of a file without the last sector, if that makes it a VHD of fixed size.
func withoutFooter(f *io.SectionReader) int64 {
	if rest := f.Size() - 512; rest > 0 && string(readSome(f, rest, len(vhdMagic))) == vhdMagic {
		return rest
	}
	return f.Size()
}
