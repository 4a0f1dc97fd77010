// SPDX-License-Identifier: Apache-2.0

package guestfiles_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"

	"tandem/internal/image/guestfiles"
	gt "tandem/internal/image/guestfiles/guestfilestest"
	"tandem/internal/image/tree/treetest"
)

// contentOf returns a file's content or its error, and then the warnings.
func contentOf(c *guestfiles.Client, path string) string {
	found, err := c.Find(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "missing\n" + err.Error()
	}
	var text strings.Builder
	if err == nil {
		err = c.CopyRange(&text, found.Path, guestfiles.Range{Length: found.Size})
	}
	if err != nil {
		return "refused\n" + err.Error()
	}
	return text.String() + strings.Join(found.Warnings, "\n")
}

// A path leads where it led in the guest. Where that is not certain, there is a warning or a refusal.
func TestFstab(t *testing.T) {
	dir := t.TempDir()
	gt.Shell(t, dir, `mkdir -p root/{etc,data,srv/www,var/lib,tmp,nfs,lost,byhand,'my disk',maybe} data/{shop,www,inner} inner byhand
		for d in root/{data,srv/www,tmp,nfs,lost,byhand,'my disk',maybe} data/inner; do echo hidden >"$d/x"; done
		echo shop >data/shop/x; echo www >data/www/x; echo inner >inner/x; echo byhand >byhand/x; echo letter >root/$(printf 'M\374ller')
		ln -s /data/shop root/var/lib/shop; ln -s ../../etc data/shop/back; echo etc >root/etc/x; ln -s data root/link
		units=root/etc/systemd/system; mkdir -p $units/local-fs.target.wants; ln -s ../unit.mount $units/local-fs.target.wants
		for d in unit off; do mkdir root/$d; echo hidden >root/$d/x; printf '[Mount]\nWhat = /dev/disk/by-label/inner\nWhere=/%s\n' $d >$units/$d.mount; done
		cat >root/etc/fstab <<-'END'
			/data/www /srv/www none bind
			/data /all none rbind
			/data /top none bind
			/dev/vdc /link/inner ext4 defaults
			LABEL=data /data ext4 nofail,_netdev
			# LABEL=byhand /byhand ext4 defaults
			/dev/nvme2n1 /my\040disk ext4 defaults
			LABEL=inner /maybe ext4 noauto
			tmpfs /tmp tmpfs defaults
			server:/export /nfs nfs defaults
			UUID=0000 /lost ext4 defaults
			LABEL=root / ext4 defaults
		END
		for v in root data inner byhand; do mkfs.ext4 -q -L $v -d $v -M /$v $v.raw 4M; done`)
	disks := []string{dir + "/root.raw", dir + "/data.raw", dir + "/inner.raw", dir + "/byhand.raw"}
	c := gt.Open(t, "", disks...)
	for path, want := range map[string][2]string{
		"/var/lib/shop/x": {"shop"}, "/data/shop/back/x": {"etc"}, "/var/lib/shop/../www/x": {"www"}, "/srv/www/x": {"www"},
		"/data/inner/x": {"inner"}, "/all/inner/x": {"inner"}, "/top/inner/x": {"hidden"}, "/my disk/x": {"inner"},
		"/M\xfcller": {"letter"}, `/M\xfcller`: {"letter"},
		"/maybe/x":  {"inner", "noauto"},
		"/byhand/x": {"refused", "disk3 was last mounted at /byhand"},
		"/unit/x":   {"inner"}, "/off/x": {"inner", "not enabled"},
		"/data/x": {"missing", "--volume disk3"},
		"/tmp/x":  {"refused", `"tmpfs"`},
		"/nfs/x":  {"refused", `"nfs"`},
		"/lost/x": {"refused", "UUID=0000"},
	} {
		if first, rest, _ := strings.Cut(contentOf(c, path), "\n"); first != want[0] || !strings.Contains(rest, want[1]) || (rest == "") != (want[1] == "") {
			t.Errorf("%q has %q and %q", path, first, rest)
		}
	}
	if got := contentOf(gt.Open(t, "disk3", disks...), "/x") + contentOf(gt.Open(t, "root", disks...), "/data/x"); got != "byhand\nhidden\n" {
		t.Errorf("single volumes have %q", got)
	}
	var warnings []string
	r := &guestfiles.Report{Warn: func(text string) { warnings = append(warnings, text) }}
	gt.Check(t, c.Extract(find(t, c, "/"), dir+"/copy", false, r))
	gt.Shell(t, dir, "cd copy; grep -q inner all/inner/x; grep -q www srv/www/x; test ! -e tmp/x -a ! -e lost/x")
	if r.Failed != 2 || len(warnings) != 6 {
		t.Errorf("a copy of everything has %d failures, and warns of %q", r.Failed, warnings)
	}
}

// An XFS or a Btrfs that nothing names may have been mounted anywhere, so no file that it may have hidden is returned.
func TestMountedByHand(t *testing.T) {
	for _, sample := range []string{"xfs/testdata/xfs.zst", "btrfs/testdata/btrfs.zst"} {
		dir := t.TempDir()
		gt.Shell(t, dir, `mkdir -p root/{etc,srv/data}; touch root/etc/fstab; echo one | tee root/x root/etc/x >root/srv/data/x; ln -s srv/data root/link
			mkfs.ext4 -q -d root root.raw 4M`)
		disks := []string{dir + "/root.raw", unpacked(t, "../"+sample)}
		c := gt.Open(t, "", disks...)
		for _, path := range []string{"/srv/data/x", "/link/x", "/srv"} {
			if got := contentOf(c, path); !strings.HasPrefix(got, "refused") || !strings.Contains(got, "--volume disk0") || !strings.Contains(got, "--volume disk1") {
				t.Errorf("with %s, %s has %q", sample, path, got)
			}
		}
		if got := contentOf(c, "/x") + contentOf(c, "/etc/x") + contentOf(gt.Open(t, "disk0", disks...), "/srv/data/x"); got != "one\none\none\n" {
			t.Errorf("with %s, the files that are certain have %q", sample, got)
		}
	}
}

// unpacked returns the path of a sparse file with a packed disk.
func unpacked(t *testing.T, packed string) string {
	t.Helper()
	disk := treetest.Open(t, packed)
	file, err := os.Create(t.TempDir() + "/disk.raw")
	gt.Check(t, err)
	for _, at := range disk.Blocks() {
		_, err := io.Copy(io.NewOffsetWriter(file, at), io.NewSectionReader(disk, at, 4096))
		gt.Check(t, err)
	}
	gt.Check(t, errors.Join(file.Truncate(disk.Size), file.Close()))
	return file.Name()
}

// A journal that can't be read spoils only its own file system.
func TestBrokenJournal(t *testing.T) {
	dir := t.TempDir()
	gt.Shell(t, dir, `mkdir -p root/etc data; echo 'LABEL=data /data ext4 defaults' >root/etc/fstab; echo one | tee root/x >data/x
		for v in root data; do mkfs.ext4 -q -L $v -d $v $v.raw 8M; done
		printf 'feature needs_recovery\nzap_block -f <8> 0\n' | debugfs -w data.raw`)
	c := gt.Open(t, "", dir+"/root.raw", dir+"/data.raw")
	if good, bad := contentOf(c, "/x"), contentOf(c, "/data/x"); good != "one\n" || !strings.Contains(bad, "journal") {
		t.Errorf("the sound file system has %q, and the other %q", good, bad)
	}
}
