// SPDX-License-Identifier: Apache-2.0

// Package guestfilestest compares what tandem reads from a disk with what Linux shows for it.
package guestfilestest

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/image/guestfiles"
)

// Shell runs a script in a directory.
func Shell(t testing.TB, dir, script string) {
	t.Helper()
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+os.Getenv("PATH")+":/sbin:/usr/sbin")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// Check ends a test at an error.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Mounted makes a file system, and has Linux mount it. The file of its disk is always as after a power cut.
func Mounted(t testing.TB, mkfs, options string) (disk, dir string) {
	t.Helper()
	top := t.TempDir()
	disk, dir = filepath.Join(top, "disk"), filepath.Join(top, "mounted")
	script := fmt.Sprintf("PATH=$PATH:/sbin; truncate -s 320M %[1]s && %s -q %[1]s && mkdir %[3]s && mount -o loop,%s %[1]s %[3]s", disk, mkfs, dir, options)
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Skipf("this needs root, a loop device, %s and its driver: %s", mkfs, out)
	}
	t.Cleanup(func() { Check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return disk, dir
}

// Open serves the files on some disks.
func Open(t testing.TB, volume string, paths ...string) *guestfiles.Client {
	t.Helper()
	var disks []*io.SectionReader
	for _, path := range paths {
		file, err := os.Open(path)
		Check(t, err)
		t.Cleanup(func() { _ = file.Close() })
		size, err := file.Seek(0, io.SeekEnd)
		Check(t, err)
		disks = append(disks, io.NewSectionReader(file, 0, size))
	}
	ours, theirs := net.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- guestfiles.Serve(theirs, disks, volume, guestfiles.Greeting{Time: time.Now().Add(time.Hour)})
		_ = theirs.Close()
	}()
	t.Cleanup(func() { _ = ours.Close(); Check(t, <-ended) })
	c, err := guestfiles.Connect(ours)
	Check(t, err)
	return c
}

// Fill makes files of every kind in the directory "all" below dir.
func Fill(t testing.TB, dir string) {
	t.Helper()
	Shell(t, dir, `mkdir all; cd all
		seq 300000 >numbers; : >empty; echo small >small; head -c 5000000 /dev/urandom >random
		echo letter >"$(printf 'M\374ller\n"x\\y')"; echo long >$(printf 'n%.0s' $(seq 255))
		mkdir -p many deep/$(printf 'd%.0s' $(seq 120))/er; (cd many; seq -f a-name-that-takes-some-room-%g 700 | xargs touch)
		ln numbers deep/hard; ln numbers deep/harder; ln -s ../small deep/relative; ln -s /etc/passwd absolute; ln -s $(printf 'x%.0s' $(seq 900)) longlink
		mkfifo fifo; mknod null c 1 3; mknod big b 259 70000
		echo id >setuid; chown 3000000:70000 setuid; chmod 6750 setuid; chown -h 12:34 absolute; chmod 3770 deep; chmod 0 empty
		truncate -s 3M hole; fallocate -l 1M reserved 2>/dev/null || true
		touch -d '1960-02-03 04:05:06.25' small; touch -d '2100-01-02 03:04:05.123456789' numbers`)
	sparse, err := os.Create(dir + "/all/sparse")
	Check(t, err)
	for i := range int64(600) {
		_, err := sparse.WriteAt(fmt.Append(nil, i), 4096+i*5*4096)
		Check(t, err)
	}
	Check(t, sparse.Close())
	const acl = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x04\x00\xd2\x04\x00\x00\x04\x00\x05\x00\xff\xff\xff\xff\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	xattrs := [][3]string{{"small", "user.a=b", "\x00\xff\n"}, {"small", "trusted.t", "t"}, {"small", "security.selinux", "system_u:object_r:etc_t:s0\x00"},
		{"random", "system.posix_acl_access", acl}, {"many", "system.posix_acl_default", acl}, {"numbers", "user.long", strings.Repeat("v", 800)}}
	for i := range 20 {
		xattrs = append(xattrs, [3]string{"hole", fmt.Sprint("user.n", i), strings.Repeat("v", i)})
	}
	for _, x := range xattrs {
		Check(t, unix.Lsetxattr(dir+"/all/"+x[0], x[1], []byte(x[2]), 0))
	}
	_ = unix.Lsetxattr(dir+"/all/sparse", "user.huge", []byte(strings.Repeat("0123456789", 1000)), 0) // not every file system has room
	Shell(t, dir, "sync -f .")
}

// Manifest describes each file at and below a directory, by its relative path.
func Manifest(t testing.TB, dir string) map[string]string {
	t.Helper()
	all, firstNames := map[string]string{}, map[uint64]string{}
	Check(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		Check(t, err)
		Check(t, unix.Lstat(path, &st))
		name := strings.TrimPrefix(path, dir)
		text := fmt.Sprintf("mode %o, owner %d:%d, time %v, device %x, %s", st.Mode, st.Uid, st.Gid, st.Mtim, st.Rdev, xattrsOf(t, path))
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFREG:
			content, err := os.ReadFile(path)
			Check(t, err)
			if firstNames[st.Ino] == "" {
				firstNames[st.Ino] = name
			}
			text += fmt.Sprintf(", %d bytes %x, %d links to %.40q", st.Size, sha256.Sum256(content), st.Nlink, firstNames[st.Ino])
		case unix.S_IFLNK:
			target, err := os.Readlink(path)
			Check(t, err)
			text += ", to " + target
		}
		all[name] = text
		return nil
	}))
	return all
}

func xattrsOf(t testing.TB, path string) (list []string) {
	names, value := make([]byte, 64<<10), make([]byte, 64<<10)
	n, err := unix.Llistxattr(path, names)
	Check(t, err)
	for name := range strings.SplitSeq(string(names[:n]), "\x00") {
		if name != "" && !strings.HasPrefix(name, "trusted.SGI_ACL") { // XFS shows its ACLs twice
			n, err := unix.Lgetxattr(path, name, value)
			Check(t, err)
			list = append(list, fmt.Sprintf("%s=%.4x", name, sha256.Sum256(value[:n])))
		}
	}
	slices.Sort(list)
	return list
}
