// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/image/boot"
	"tandem/internal/image/tree"
)

type server struct {
	tree           *boot.FileTree
	owners, groups map[uint32]client.GuestName
	contents       map[client.GuestName]*tree.Content // of the files that were read last
}

// Serve answers requests for the files on some disks, by slot, until the client leaves. It ends at once when a disk can't be read,
// because that says nothing about the guest's files.
func Serve(conn io.ReadWriter, disks []*io.SectionReader, volume string, hello Greeting) error {
	cache := newBlockCache()
	files, err := boot.OpenFileTree(cache.inFrontOf(disks), volume)
	if err = cmp.Or(cache.err, err); err != nil {
		return err
	}
	s := &server{tree: files, contents: map[client.GuestName]*tree.Content{}}
	s.owners, s.groups = s.readNames("/etc/passwd"), s.readNames("/etc/group")
	in, out := bufio.NewScanner(conn), bufio.NewWriter(conn)
	in.Buffer(nil, 8*maxPath)
	for r := (reply{answer: answer{Greeting: hello}}); cache.err == nil; {
		var q request
		if r.send(out) != nil || !in.Scan() {
			return nil
		}
		if err := json.Unmarshal(in.Bytes(), &q); err != nil {
			return fmt.Errorf("an invalid request: %w", err)
		}
		if r, err = s.answer(q); err != nil {
			r = reply{answer: answer{Refusal: err.Error(), Missing: errors.Is(err, tree.ErrNotExist)}}
		}
	}
	return cache.err
}

// reply is an answer with what follows it.
type reply struct {
	answer
	files []File
	data  []byte
}

func (r reply) send(out *bufio.Writer) error {
	r.Files, r.Bytes = len(r.files), len(r.data)
	lines := json.NewEncoder(out)
	err := lines.Encode(r.answer)
	for i := 0; i < len(r.files) && err == nil; i++ {
		err = lines.Encode(r.files[i])
	}
	_, _ = out.Write(r.data) // Flush reports the error
	return cmp.Or(err, out.Flush())
}

func (s *server) answer(q request) (r reply, err error) {
	if q.Op == opRead || q.Op == opRanges {
		r.data, err = s.read(q)
		return r, err
	}
	f, err := s.tree.Lookup(string(q.Path), q.Follow)
	if err != nil {
		return r, err
	}
	r.Path, r.Warnings = client.GuestName(f.Path), f.Notes
	switch q.Op {
	case opStat:
		r.files = []File{s.describe(path.Base(f.Path), f, q.Xattrs)}
	case opList:
		bytes, limit := 0, min(cmp.Or(q.Length, maxListing), maxListing)
		err = s.tree.Children(f, func(name string, child boot.File) {
			if bytes > limit {
				return
			}
			file := s.describe(name, child, q.Xattrs)
			if len(child.Notes) > len(f.Notes) {
				file.Warning = child.Notes[len(f.Notes)]
			}
			r.files, bytes = append(r.files, file), bytes+file.memory()
		})
		if bytes > limit {
			err = errLargeListing
		}
	default:
		err = fmt.Errorf("there is no operation %.40q", q.Op)
	}
	return r, err
}

// maxListing bounds the memory for the files of one directory, which is enough for four million.
const maxListing = 1280 << 20

var errLargeListing = errors.New("the directory has too many names: use the command line, or tandem archive open")

// memory returns about how many bytes a File takes.
func (f File) memory() int {
	total := 280 + len(f.Name) + len(f.Target) + len(f.Error) + len(f.Warning) + len(f.Owner) + len(f.Group)
	for _, x := range f.Xattrs {
		total += 48 + len(x.Name) + len(x.Value)
	}
	return total
}

// maxOpen is how many files' extents are kept.
const maxOpen = 8

func (s *server) content(name client.GuestName) (*tree.Content, error) {
	if c := s.contents[name]; c != nil {
		return c, nil
	}
	f, err := s.tree.Lookup(string(name), true)
	if err != nil {
		return nil, err
	}
	if f.Info().Kind() != tree.Regular {
		return nil, errors.New("it is not a regular file")
	}
	c, err := tree.ContentOf(f)
	if err != nil {
		return nil, err
	}
	if len(s.contents) >= maxOpen || len(c.Extents) > tree.MaxExtents/maxOpen {
		clear(s.contents)
	}
	s.contents[name] = c
	return c, nil
}

func (s *server) read(q request) (data []byte, err error) {
	c, err := s.content(q.Path)
	if err != nil {
		return nil, err
	}
	if q.Op == opRead {
		data = make([]byte, min(max(q.Length, 0), maxRead))
		n, err := c.ReadAt(data, q.Offset)
		if err == io.EOF && q.Offset >= c.Size-int64(n) {
			err = nil
		}
		return data[:n], err
	}
	var ranges []Range
	for _, e := range c.Extents {
		if last := len(ranges) - 1; last >= 0 && ranges[last].Offset+ranges[last].Length == e.Offset {
			ranges[last].Length += e.Length
		} else {
			ranges = append(ranges, Range{e.Offset, e.Length})
		}
	}
	return binary.Append(nil, binary.LittleEndian, ranges)
}

var typeOf = map[tree.Kind]client.FileType{tree.Regular: client.TypeFile, tree.Directory: client.TypeDirectory, tree.Symlink: client.TypeSymlink,
	tree.FIFO: client.TypeFIFO, tree.Socket: client.TypeSocket, tree.CharDevice: client.TypeCharDevice, tree.BlockDevice: client.TypeBlockDevice}

// KindOf returns the bits of a mode that stand for a type, or 0.
func KindOf(t client.FileType) uint32 {
	for kind, name := range typeOf {
		if name == t {
			return uint32(kind)
		}
	}
	return 0
}

func (s *server) describe(name string, f boot.File, withXattrs bool) (file File) {
	if file.Name = client.GuestName(name); f.Err != nil {
		if file.Error = f.Err.Error(); f.Node != nil {
			file.Type = typeOf[f.Info().Kind()]
		}
		return file
	}
	info := f.Info()
	file.GuestFile = client.GuestFile{Name: file.Name, Type: typeOf[info.Kind()], Size: info.Size, Mode: client.FileMode(info.Mode & 0o7777),
		UID: info.UID, GID: info.GID, Owner: s.owners[info.UID], Group: s.groups[info.GID], Links: info.Links, Major: info.Major, Minor: info.Minor,
		Modified: usualTime(info.Modified), Accessed: usualTime(info.Accessed), Changed: usualTime(info.Changed)}
	file.ID, file.Stamp = ID{f.Mount, info.Subvolume, info.Inode}, uint64(info.Stamp)
	var err error
	var xattrs []tree.Xattr
	if withXattrs {
		xattrs, err = f.Xattrs()
	}
	for _, x := range xattrs {
		file.Xattrs = append(file.Xattrs, Xattr{client.GuestName(x.Name), x.Value})
	}
	if file.Type == client.TypeSymlink && err == nil {
		var target string
		target, err = f.Target()
		file.Target = client.GuestName(target)
	}
	if err != nil {
		file.Error = err.Error()
	}
	return file
}

// usualTime keeps a time within the years that JSON can write.
func usualTime(t time.Time) time.Time {
	const year1900, year9999 = -2208988800, 253370764800
	return time.Unix(min(max(t.Unix(), year1900), year9999), int64(t.Nanosecond())).UTC()
}

// readNames reads the names of users or groups. Without them, numbers are shown.
func (s *server) readNames(file client.GuestName) map[uint32]client.GuestName {
	const maxName = 32
	names := map[uint32]client.GuestName{}
	text, _ := s.read(request{Op: opRead, Path: file, Length: maxRead})
	for line := range strings.Lines(string(text)) {
		fields := append(strings.Split(line, ":"), "", "")
		if id, err := strconv.ParseUint(fields[2], 10, 32); err == nil && names[uint32(id)] == "" && len(fields[0]) <= maxName {
			names[uint32(id)] = client.GuestName(fields[0])
		}
	}
	return names
}
