// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"tandem/unpack"
)

// Limits of an initrd that is looked into.
const (
	maxUnpacked = 2 << 30
	maxFiles    = 200_000
	maxName     = 4096
)

// initrdFormats are the formats in which Linux accepts an initrd (lib/decompress.c).
var initrdFormats = []unpack.Format{unpack.Gzip, unpack.Bzip2, unpack.LZMA, unpack.XZ, unpack.LZO, unpack.LZ4Legacy, unpack.Zstd}

// InitrdFiles lists the files of an initrd: archives one behind the other, each packed or not
// (Linux, Documentation/driver-api/early-userspace/buffer-format.rst).
func InitrdFiles(initrd []byte) (names map[string]bool, err error) {
	names = map[string]bool{}
	left := bytes.NewReader(initrd)
	in := bufio.NewReader(left)
	for {
		if err := skipZeros(in); err != nil {
			return names, nil // the end
		}
		head, _ := in.Peek(unpack.MagicSize)
		if bytes.HasPrefix(head, []byte("0707")) {
			if err := listArchive(in, names); err != nil {
				return nil, err
			}
			continue
		}
		r, err := decompress(in, head)
		if err != nil {
			return nil, err
		}
		defer func() { _ = r.Close() }()
		// What follows a packed archive is lost in the reader's buffer: nothing does in what distributions make.
		return names, listPacked(bufio.NewReader(io.LimitReader(r, maxUnpacked)), names)
	}
}

func listPacked(r *bufio.Reader, names map[string]bool) error {
	for {
		err := skipZeros(r)
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = listArchive(r, names)
		}
		if err != nil {
			return err
		}
	}
}

func decompress(in io.Reader, head []byte) (io.ReadCloser, error) {
	format := unpack.Detect(head)
	if !slices.Contains(initrdFormats, format) {
		return nil, errors.New("it uses a compression format that Linux does not support")
	}
	r, err := format.Open(in)
	if err != nil {
		return nil, fmt.Errorf("unpack %s: %w", format, err)
	}
	return r, nil
}

func skipZeros(r *bufio.Reader) error {
	for {
		b, err := r.ReadByte()
		if err != nil {
			return err
		}
		if b != 0 {
			return r.UnreadByte()
		}
	}
}

// listArchive reads a cpio archive in the "newc" format.
func listArchive(r *bufio.Reader, names map[string]bool) error {
	for head := make([]byte, 110); ; {
		if _, err := io.ReadFull(r, head); err != nil {
			return fmt.Errorf("it is truncated: %w", err)
		}
		size, err := strconv.ParseUint(string(head[54:62]), 16, 32)
		length, err2 := strconv.ParseUint(string(head[94:102]), 16, 32)
		if err := errors.Join(err, err2); err != nil || string(head[:5]) != "07070" || length == 0 || length > maxName || len(names) > maxFiles {
			return errors.New("it is not a cpio archive")
		}
		name := make([]byte, length+(-(110+length))&3)
		if _, err := io.ReadFull(r, name); err != nil {
			return err
		}
		text := string(name[:length-1])
		if text == "TRAILER!!!" {
			return nil
		}
		names[text] = true
		if _, err := io.CopyN(io.Discard, r, int64(size+-size&3)); err != nil {
			return err
		}
	}
}
