// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"archive/tar"
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net"
	"os"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/image/tree/treetest"
)

// listingAlways returns a Client whose server has the same files in every directory.
func listingAlways(t *testing.T, files ...File) *Client {
	ours, theirs := net.Pipe()
	t.Cleanup(func() { _ = ours.Close() })
	go func() {
		in, out := json.NewDecoder(theirs), bufio.NewWriter(theirs)
		for r, q := (reply{}), (request{}); r.send(out) == nil && in.Decode(&q) == nil; {
			if r = (reply{}); q.Op == opList {
				r.files = files
			}
		}
	}()
	c, err := Connect(ours)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Names that lead elsewhere, a link that is also a directory, and a directory within itself get nothing out of a copy.
func TestHostileNames(t *testing.T) {
	dir := t.TempDir()
	file := func(name client.GuestName, kind client.FileType) File {
		return File{GuestFile: client.GuestFile{Name: name, Type: kind, Mode: 0o700, UID: uint32(os.Getuid()), Target: client.GuestName(dir)}, ID: ID{Inode: 2}}
	}
	c := listingAlways(t, file("", client.TypeFile), file("..", client.TypeDirectory), file("../out", client.TypeFile), file("/out", client.TypeFile),
		file("link", client.TypeSymlink), file("link", client.TypeDirectory), file("link/out", client.TypeFile), file("loop", client.TypeDirectory), file("link", client.TypeFile))
	top, r := Found{File: file("top", client.TypeDirectory), Path: "/top"}, &Report{Warn: func(string) {}}
	err := c.Extract(top, dir+"/copy", false, r)
	if beside, _ := os.ReadDir(dir); err != nil || len(beside) != 1 || r.Failed != 8 {
		t.Errorf("%d paths have failed, and the directory has %v: %v", r.Failed, beside, err)
	}
	var packed bytes.Buffer
	var names []string
	err = c.WriteTar(top, &packed, false, &Report{})
	in := tar.NewReader(&packed)
	for h, end := in.Next(); end == nil; h, end = in.Next() {
		names = append(names, h.Name)
	}
	if err != nil || !slices.Equal(names, []string{"top/", "top/link", "top/loop/", "tandem-warnings.txt"}) {
		t.Errorf("the tar has %q: %v", names, err)
	}
}

// Any bytes survive as text.
func FuzzGuestName(f *testing.F) {
	f.Add("M\xfcller \"ä\" \\x41\n\u202e\ufffd")
	f.Fuzz(func(t *testing.T, name string) {
		var back client.GuestName
		text, err := json.Marshal(client.GuestName(name))
		if err != nil || json.Unmarshal(text, &back) != nil || string(back) != name {
			t.Errorf("%q became %s, and then %q", name, text, string(back))
		}
	})
}

// A damaged disk can be copied without a panic.
func FuzzDamagedDisk(f *testing.F) {
	disks := []string{"../xfs/testdata/xfs.zst", "../xfs/testdata/xfs4.zst", "../btrfs/testdata/btrfs.zst", "../fat/testdata/fat16.zst"}
	for i := range disks {
		f.Add(uint8(i), uint16(9), uint16(100), []byte{0xff, 0xff})
	}
	f.Fuzz(func(t *testing.T, which uint8, block, offset uint16, damage []byte) {
		disk := treetest.Open(t, disks[int(which)%len(disks)])
		blocks := disk.Blocks()
		disk.Damage(blocks[int(block)%len(blocks)]+int64(offset%4096), damage)
		ours, theirs := net.Pipe()
		defer ours.Close()
		go func() {
			_ = Serve(theirs, []*io.SectionReader{io.NewSectionReader(disk, 0, disk.Size)}, "", Greeting{}) // an error is as good
			_ = theirs.Close()
		}()
		if c, err := Connect(ours); err == nil {
			top, _ := c.Find("/")
			_ = c.WriteTar(top, io.Discard, true, &Report{})
		}
	})
}
