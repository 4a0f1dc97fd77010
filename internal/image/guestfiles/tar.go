// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"tandem/client"
	"tandem/internal/image/tree"
)

// WriteTar writes a file or a directory of the guest as a tar, under the last name of its path. See Extract for privileged.
// If the Report has no Warn, the warnings become a last file of the tar.
//
// The format is pax (POSIX.1-2001), with GNU's sparse files of version 1.0, which archive/tar can read but not write.
func (c *Client) WriteTar(top Found, to io.Writer, privileged bool, r *Report) error {
	t := &tarWriter{from: c, out: bufio.NewWriterSize(to, 256<<10), top: cmp.Or(top.Path[strings.LastIndex(top.Path, "/")+1:], ".")}
	var warnings []byte
	if r.Warn == nil {
		r.Warn = func(text string) {
			if len(warnings) < maxRead {
				warnings = append(warnings, text+"\n"...)
			}
		}
		for _, text := range top.Warnings {
			r.Warn(text)
		}
	}
	if err := c.copyTree(top, t, privileged, r); err != nil {
		return err
	}
	if len(warnings) > 0 {
		t.addText("tandem-warnings.txt", warnings)
	}
	_, _ = t.out.Write(make([]byte, 2*tarBlock)) // Flush reports the error
	return t.out.Flush()
}

const tarBlock = 512

type tarWriter struct {
	from *Client
	out  *bufio.Writer // it keeps the first error
	top  string
}

var tarTypes = map[client.FileType]byte{client.TypeFile: '0', client.TypeSymlink: '2', client.TypeCharDevice: '3', client.TypeBlockDevice: '4',
	client.TypeDirectory: '5', client.TypeFIFO: '6'}

// member is the header of one file.
type member struct {
	File
	path, link string
	kind       byte
	stored     int64 // bytes that follow
	sparse     bool
}

func (t *tarWriter) path(name string) string { return strings.TrimSuffix(t.top+"/"+name, "/") }

func (t *tarWriter) link(name, first string, f File) error {
	return t.writeHeader(member{File: f, path: t.path(name), link: t.path(first), kind: '1'})
}

func (*tarWriter) finish(string, File) error { return nil }

func (t *tarWriter) add(name, source string, f File) error {
	m := member{File: f, path: t.path(name), kind: tarTypes[f.Type]}
	switch f.Type {
	case client.TypeFile:
		return t.addContent(m, source)
	case client.TypeDirectory:
		m.path += "/"
	case client.TypeSymlink:
		m.link = string(f.Target)
	}
	return t.writeHeader(m)
}

func (t *tarWriter) addText(name string, text []byte) {
	m := member{path: name, kind: tarTypes[client.TypeFile], stored: int64(len(text))}
	m.Mode, m.Modified, m.Accessed = 0o644, t.from.Time, t.from.Time
	_ = t.writeHeader(m) // Flush reports the error
	_, _ = t.out.Write(append(text, padding(m.stored)...))
}

func (t *tarWriter) addContent(m member, source string) error {
	ranges, err := t.from.Ranges(source, m.Size)
	if err != nil {
		return err
	}
	ranges = wholeBlocks(ranges, m.Size)
	for _, part := range ranges {
		m.stored += part.Length
	}
	var holes []byte
	if m.sparse = m.stored < m.Size; m.sparse {
		holes = sparseMap(ranges, m.Size)
		m.stored += int64(len(holes))
	}
	if err := t.writeHeader(m); err != nil {
		return err
	}
	_, _ = t.out.Write(holes)
	for _, part := range ranges {
		if err := t.from.CopyRange(t.out, source, part); err != nil {
			return fmt.Errorf("copy %s: %s", client.GuestName(source), err) // no Refusal, because the tar can't go on without these bytes
		}
	}
	_, err = t.out.Write(padding(m.stored))
	return err
}

// wholeBlocks widens ranges to whole blocks of the tar, except at the end of the file. GNU tar expects each range to begin with a new
// block and other readers expect no gaps, so they agree only about such ranges.
func wholeBlocks(ranges []Range, size int64) (wide []Range) {
	for _, part := range ranges {
		start, end := part.Offset&^(tarBlock-1), part.Offset+part.Length
		end += min(-end&(tarBlock-1), size-end)
		if last := len(wide) - 1; last >= 0 && start <= wide[last].Offset+wide[last].Length {
			start, wide = wide[last].Offset, wide[:last]
		}
		wide = append(wide, Range{start, end - start})
	}
	return wide
}

func padding(size int64) []byte { return make([]byte, -size&(tarBlock-1)) }

// sparseMap lists the ranges, and an empty one at the end of the file.
func sparseMap(ranges []Range, size int64) []byte {
	b := fmt.Appendf(nil, "%d\n", len(ranges)+1)
	for _, part := range append(ranges, Range{Offset: size}) {
		b = fmt.Appendf(b, "%d\n%d\n", part.Offset, part.Length)
	}
	return append(b, padding(int64(len(b)))...)
}

var xattrKey = strings.NewReplacer("%", "%25", "=", "%3D", "\x00", "%00")

// writeHeader writes an extended header, which has every field that may not fit, and then the plain one.
func (t *tarWriter) writeHeader(m member) error {
	var records paxRecords
	if !utf8.ValidString(m.path) || !utf8.ValidString(m.link) {
		records.add("hdrcharset", "BINARY")
	}
	if m.sparse {
		records.add("GNU.sparse.major", "1")
		records.add("GNU.sparse.minor", "0")
		records.add("GNU.sparse.name", m.path)
		records.add("GNU.sparse.realsize", fmt.Sprint(m.Size))
		m.path = "GNUSparseFile.0/data"
	} else {
		records.add("path", m.path)
	}
	if m.link != "" {
		records.add("linkpath", m.link)
	}
	for _, field := range []struct {
		key          string
		value, limit int64
	}{{"size", m.stored, 1 << 33}, {"uid", int64(m.UID), 1 << 21}, {"gid", int64(m.GID), 1 << 21}} {
		if field.value >= field.limit {
			records.add(field.key, fmt.Sprint(field.value))
		}
	}
	records.add("mtime", paxTime(m.Modified))
	records.add("atime", paxTime(m.Accessed))
	for _, x := range m.Xattrs {
		records.add("SCHILY.xattr."+xattrKey.Replace(string(x.Name)), string(x.Value))
		if key := aclKeys[x.Name]; key != "" {
			records.add(key, aclText(x.Value))
		}
	}
	extended := member{path: "PaxHeader", kind: 'x', stored: int64(len(records))}
	_, err := t.out.Write(bytes.Join([][]byte{extended.block(), records, padding(extended.stored), m.block()}, nil))
	return err
}

// aclKeys name the records in which bsdtar and "tar --acls" look for ACLs.
var aclKeys = map[client.GuestName]string{tree.AccessACL: "SCHILY.acl.access", tree.DefaultACL: "SCHILY.acl.default"}

// aclText spells the value of an ACL's attribute as acl(5) does.
func aclText(value []byte) string {
	const headSize, entrySize = 4, 8
	var entries []string
	for e := value[min(headSize, len(value)):]; len(e) >= entrySize; e = e[entrySize:] {
		id := fmt.Sprint(binary.LittleEndian.Uint32(e[4:]))
		who := map[byte]string{1: "user:", 2: "user:" + id, 4: "group:", 8: "group:" + id, 16: "mask:", 32: "other:"}[e[0]]
		entries = append(entries, who+":"+fs.FileMode(e[2] & 7).String()[7:])
	}
	return strings.Join(entries, ",")
}

type paxRecords []byte

// add writes a record, which begins with its own length.
func (p *paxRecords) add(key, value string) {
	rest := " " + key + "=" + value + "\n"
	length := len(rest) + len(strconv.Itoa(len(rest)))
	length = len(rest) + len(strconv.Itoa(length))
	*p = append(strconv.AppendInt(*p, int64(length), 10), rest...)
}

func paxTime(t time.Time) string {
	if t.Unix() < 0 && t.Nanosecond() > 0 {
		return fmt.Sprintf("-%d.%09d", -t.Unix()-1, 1e9-t.Nanosecond())
	}
	return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond())
}

// block returns a header of ustar. It has no names of owners, so that each file gets the numbers that it had.
func (m member) block() []byte {
	b := make([]byte, tarBlock)
	octal := func(at, digits int, value int64) {
		if value < 0 || value >= 1<<(3*digits) {
			value = 0
		}
		copy(b[at:], fmt.Sprintf("%0*o", digits, value))
	}
	copy(b[:100], m.path)
	octal(100, 7, int64(m.Mode))
	octal(108, 7, int64(m.UID))
	octal(116, 7, int64(m.GID))
	octal(124, 11, m.stored)
	octal(136, 11, m.Modified.Unix())
	b[156] = m.kind
	copy(b[157:257], m.link)
	copy(b[257:], "ustar\x0000")
	octal(329, 7, int64(m.Major))
	octal(337, 7, int64(m.Minor))
	copy(b[148:156], "        ")
	sum := 0
	for _, c := range b {
		sum += int(c)
	}
	copy(b[148:], fmt.Sprintf("%06o\x00", sum))
	return b
}
