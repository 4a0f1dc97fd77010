// SPDX-License-Identifier: Apache-2.0

package guestfiles_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"tandem/internal/base/tier"
	"tandem/internal/image/guestfiles"
	gt "tandem/internal/image/guestfiles/guestfilestest"
)

func find(t *testing.T, c *guestfiles.Client, path string) guestfiles.Found {
	t.Helper()
	found, err := c.Find(path)
	gt.Check(t, err)
	return found
}

func strict(t *testing.T) *guestfiles.Report {
	return &guestfiles.Report{Warn: func(text string) { t.Error(text) }}
}

// On each file system, a listing, a copy and a tar have all that Linux shows, also while much of it is only in the journal.
func TestAgainstLinux(t *testing.T) {
	all := [][2]string{{"mkfs.ext4 -O ea_inode", "rw"}, {"mkfs.xfs", "rw"}, {"mkfs.btrfs", "compress-force=zstd"},
		{"mkfs.ext2 -b 1024 -I 128", "rw"}, {"mkfs.ext3", "rw"}, {"mkfs.xfs -m bigtime=0 -i nrext64=1", "rw"}, {"mkfs.xfs -m crc=0", "rw"},
		{"mkfs.btrfs", "rw"}, {"mkfs.btrfs", "compress-force=lzo"}, {"mkfs.btrfs", "compress-force=zlib"}}
	if tier.IsShort() {
		all = all[:3]
	}
	for _, fs := range all {
		t.Run(fs[0]+" "+fs[1], func(t *testing.T) {
			disk, dir := gt.Mounted(t, fs[0], fs[1])
			_, out := gt.Mounted(t, "mkfs.xfs", "rw") // which has room for every attribute and time
			gt.Fill(t, dir)
			want, c := gt.Manifest(t, dir+"/all"), gt.Open(t, "", disk)
			checkListing(t, c, dir)
			gt.Check(t, c.Extract(find(t, c, "/all"), out+"/tree", true, strict(t)))
			var packed bytes.Buffer
			gt.Check(t, c.WriteTar(find(t, c, "/all"), &packed, true, strict(t)))
			gt.Check(t, os.WriteFile(out+"/all.tar", packed.Bytes(), 0o600))
			gt.Shell(t, out, "tar --xattrs --xattrs-include='*' -xpf all.tar")
			for _, copy := range []string{"/tree", "/all"} {
				if diff := cmp.Diff(want, gt.Manifest(t, out+copy)); diff != "" {
					t.Errorf("%s differs from what Linux shows: %s", copy, diff)
				}
				var st unix.Stat_t
				if gt.Check(t, unix.Stat(out+copy+"/hole", &st)); st.Blocks*512 > st.Size/2 {
					t.Errorf("%s has filled a hole", copy)
				}
			}
			if members := countMembers(t, &packed); members != len(want) {
				t.Errorf("archive/tar finds %d of %d files", members, len(want))
			}
		})
	}
}

func checkListing(t *testing.T, c *guestfiles.Client, dir string) {
	list, err := c.List("/all", false)
	gt.Check(t, err)
	for _, f := range list {
		var st unix.Stat_t
		gt.Check(t, unix.Lstat(filepath.Join(dir, "all", string(f.Name)), &st))
		if f.Size != st.Size || uint64(f.Links) != uint64(st.Nlink) || f.Changed.UnixNano() != st.Ctim.Nano() || f.ID.Inode != st.Ino {
			t.Errorf("%+v, but Linux has %+v", f, st)
		}
	}
}

func countMembers(t *testing.T, packed io.Reader) (count int) {
	for in := tar.NewReader(packed); ; count++ {
		if _, err := in.Next(); errors.Is(err, io.EOF) {
			return count
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// FAT has the names, contents and times that mtools has put there, and finds a name in any case.
func TestFAT(t *testing.T) {
	if _, err := exec.LookPath("mformat"); err != nil {
		t.Skip("this needs mtools")
	}
	dir := t.TempDir()
	gt.Shell(t, dir, `export TZ=UTC; mkdir -p all/EFI; seq 100000 >'all/EFI/A long name.txt'; : >all/empty; chmod -R 755 all
		touch -d '2020-02-03 04:05:06' all/EFI/* all/* all; truncate -s 16M disk; mformat -i disk ::; mcopy -i disk -sm all ::`)
	c := gt.Open(t, "", dir+"/disk")
	gt.Check(t, c.Extract(find(t, c, "/ALL"), dir+"/copy", false, strict(t)))
	if diff := cmp.Diff(gt.Manifest(t, dir+"/all"), gt.Manifest(t, dir+"/copy")); diff != "" {
		t.Error(diff)
	}
}

// Unasked, a copy has no device, no set-uid file and no attribute that grants anything.
func TestDisarmed(t *testing.T) {
	disk, dir := gt.Mounted(t, "mkfs.ext4", "rw")
	gt.Fill(t, dir)
	c, r, out := gt.Open(t, "", disk), strict(t), t.TempDir()
	gt.Check(t, c.Extract(find(t, c, "/all"), out+"/tree", false, r))
	packed, err := os.Create(out + "/all.tar")
	gt.Check(t, err)
	gt.Check(t, errors.Join(c.WriteTar(find(t, c, "/all"), packed, false, strict(t)), packed.Close()))
	gt.Shell(t, out, `tar --xattrs --xattrs-include='*' -xpf all.tar; test -z "$(find . -type b -o -type c -o -type f -perm /6000)"; test -g tree/deep`)
	for _, copy := range []string{"/tree", "/all"} {
		if small := gt.Manifest(t, out+copy)["/small"]; strings.Contains(small, "trusted.") || !strings.Contains(small, "user.a=b") || r.Disarmed != 4 {
			t.Errorf("%d paths were disarmed, and %s/small has %s", r.Disarmed, copy, small)
		}
	}
}

// A diff has each kind of change, also one whose size and time were put back, and nothing else.
func TestDiff(t *testing.T) {
	for _, mkfs := range []string{"mkfs.ext4", "mkfs.xfs", "mkfs.btrfs"} {
		t.Run(mkfs, func(t *testing.T) {
			disk, dir := gt.Mounted(t, mkfs, "rw")
			gt.Shell(t, dir, `mkdir -p srv/gone srv/kept; cd srv; for f in gone/a kept/b hidden mode owner rewritten touched retyped marked; do echo one >$f; done
				ln -s a link; touch -d 2020-01-01 hidden rewritten; sync -f .; cp --sparse=always ../../disk ../../before; sleep 0.02
				rm -r gone retyped; mkdir new retyped; echo x >new/c; echo two >hidden; echo one >rewritten; touch -d 2020-01-01 hidden rewritten touched
				chmod 600 mode; chown 7 owner; ln -sfn b link`)
			gt.Check(t, unix.Setxattr(dir+"/srv/marked", "user.x", []byte("y"), 0))
			gt.Shell(t, dir, "sync -f .")
			got := map[string]string{}
			before, after := gt.Open(t, "", filepath.Dir(disk)+"/before"), gt.Open(t, "", disk)
			gt.Check(t, guestfiles.Diff(before, after, "/srv", strict(t), func(c guestfiles.Change) { got[string(c.Path[5:])] = fmt.Sprint(c.Kind, c.Aspects) }))
			want := map[string]string{"gone": "deleted[]", "gone/a": "deleted[]", "new": "added[]", "new/c": "added[]", "hidden": "changed[content]", "link": "changed[content]",
				"mode": "changed[mode]", "owner": "changed[owner]", "touched": "changed[time]", "retyped": "changed[type]", "marked": "changed[attributes]"}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
			clear(got)
			gt.Check(t, guestfiles.Diff(before, after, "/srv/gone", strict(t), func(c guestfiles.Change) { got[string(c.Path)] = "" }))
			if paths := slices.Sorted(maps.Keys(got)); !slices.Equal(paths, []string{"/srv/gone", "/srv/gone/a"}) {
				t.Errorf("a directory that is gone has %v", paths)
			}
		})
	}
}

// Each mount of a Btrfs shows its own subvolume, and a snapshot does not lead into the subvolumes of its original.
func TestSubvolumes(t *testing.T) {
	disk, dir := gt.Mounted(t, "mkfs.btrfs -L pool", "rw")
	gt.Shell(t, dir, `for s in @ @home @log @/nested; do btrfs -q subvolume create $s; echo $s >$s/name; done; mkdir @/etc @/home @/log
		printf 'LABEL=pool / btrfs subvol=@\nLABEL=pool /home btrfs subvol=/@home\nLABEL=pool /log btrfs subvolid=%s\n' $(btrfs inspect-internal rootid @log) >@/etc/fstab
		btrfs -q subvolume snapshot @ @/old; sync -f .`)
	c := gt.Open(t, "", disk)
	for path, want := range map[string]string{"/name": "@", "/home/name": "@home", "/log/name": "@log", "/nested/name": "@/nested", "/old/name": "@", "/old/nested/name": "missing"} {
		if got := contentOf(c, path); !strings.HasPrefix(got, want+"\n") {
			t.Errorf("%s has %q", path, got)
		}
	}
}
