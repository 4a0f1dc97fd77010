// SPDX-License-Identifier: Apache-2.0

// Package imagetest has a Debian mirror and fake kernels for the tests of the builders.
package imagetest

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
	"github.com/ulikunitz/xz"
)

// FakePC has what marks a PC's kernel of some protocol, and whether 64-bit loaders can start it.
func FakePC(protocol, flags uint16) []byte {
	b := make([]byte, 4096)
	copy(b[0x202:], "HdrS")
	binary.LittleEndian.PutUint16(b[0x206:], protocol)
	binary.LittleEndian.PutUint16(b[0x236:], flags)
	return b
}

type Writer func([]byte)

func (w Writer) Write(b []byte) (int, error) { w(b); return len(b), nil }

// Write changes a disk as a guest does, which runs later than the build.
func Write(t *testing.T, dir, text string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, "disk.raw"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte(text), 0); err != nil {
		t.Fatal(err)
	}
}

func Fsck(t *testing.T, disk string) {
	t.Helper()
	for _, name := range []string{"e2fsck", "/usr/sbin/e2fsck"} {
		if bin, err := exec.LookPath(name); err == nil {
			if out, err := exec.Command(bin, "-fn", disk).CombinedOutput(); err != nil {
				t.Errorf("e2fsck: %v\n%s", err, out)
			}
			return
		}
	}
	t.Log("e2fsck is not installed: the disk was not checked")
}

// Archive is a small signed archive on loopback.
type Archive struct {
	T       *testing.T
	Key     *openpgp.Entity
	Keyring string // file
	Cache   string
	Mirror  string
	Suite   string // that Publish makes

	mu     sync.Mutex // guards what follows, which the server reads
	Files  map[string][]byte
	Asked  []string                 // "path range"
	tamper func(path string) []byte // instead of a file, if not nil
	cut    map[string][]int         // places in a file where answers break off, each once
}

// Package is one package: control fields beside name and version, and its files.
type Package struct {
	Name, Fields string
	Files        []tar.Header // content in Uname
	Control      map[string]string
	Arch         string // riscv64
}

func Dir(name string) tar.Header { return tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: 0o755} }

func File(name, content string) tar.Header {
	return tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o755, Uname: content}
}

func TarOf(t *testing.T, headers []tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		body := h.Uname
		h.Uname, h.Size, h.ModTime = "", int64(len(body)), time.Unix(1700000000, 0)
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write([]byte(body))
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func xzOf(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := xz.WriterConfig{DictCap: 64 << 10}.NewWriter(&out) // its default costs more than the test
	if err != nil {
		t.Fatal(err)
	}
	_, _ = w.Write(b)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func (p Package) deb(t *testing.T, version string) []byte {
	control := fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: %s\nMaintainer: t\nDescription: t\n%s", p.Name, version, p.Arch, p.Fields)
	files := []tar.Header{File("./control", control)}
	for name, text := range p.Control {
		files = append(files, File("./"+name, text))
	}
	var b bytes.Buffer
	b.WriteString("!<arch>\n")
	for _, m := range []struct {
		name string
		data []byte
	}{{"debian-binary", []byte("2.0\n")}, {"control.tar.xz", xzOf(t, TarOf(t, files))}, {"data.tar.xz", xzOf(t, TarOf(t, p.Files))}} {
		fmt.Fprintf(&b, "%-16s%-12d%-6d%-6d%-8o%-10d`\n", m.name, 0, 0, 0, 0o100644, len(m.data))
		b.Write(m.data)
		if len(m.data)%2 == 1 {
			b.WriteByte('\n')
		}
	}
	return b.Bytes()
}

// FakeImage has what marks a kernel, and nothing else.
func FakeImage() []byte {
	b := make([]byte, 4096)
	copy(b[56:], "RSC\x05")
	return b
}

func Standard() []Package {
	modules := []tar.Header{File("./boot/vmlinux-6.1-riscv64", string(FakeImage())),
		File("./usr/lib/modules/6.1-riscv64/modules.builtin",
			"kernel/drivers/virtio/virtio_mmio.ko\nkernel/fs/ext4/ext4.ko\nkernel/drivers/net/virtio_net.ko\nkernel/drivers/block/virtio_blk.ko\n")}
	return []Package{
		{Name: "base-files", Fields: "Essential: yes\n", Files: []tar.Header{Dir("./"), Dir("./etc/"), File("./usr/share/base-files/profile", "profile\n"), Dir("./var/run/"), Dir("./var/lock/"), File("./usr/share/doc/base-files/README", "long"), File("./usr/share/doc/base-files/copyright", "free")}},
		{Name: "base-passwd", Files: []tar.Header{
			File("./usr/share/base-passwd/passwd.master", "root:*:0:0:root:/root:/bin/bash\n"),
			File("./usr/share/base-passwd/group.master", "root:*:0:\nadm:*:4:\nshadow:*:42:\nusers:*:100:\n")}},
		{Name: "busybox-static", Files: []tar.Header{File("./usr/bin/busybox", "busybox!")}},
		{Name: "coreutils", Files: []tar.Header{File("./bin/cat", "cat")}}, // through the merged /bin
		{Name: "dash", Files: []tar.Header{File("./usr/bin/dash", "dash"), {Name: "./usr/bin/sh", Typeflag: tar.TypeSymlink, Linkname: "dash"}}},
		{Name: "dpkg", Fields: "Multi-Arch: same\n", Files: []tar.Header{File("./etc/dpkg/dpkg.cfg", "cfg"), {Name: "./usr/bin/dpkg2", Typeflag: tar.TypeLink, Linkname: "./etc/dpkg/dpkg.cfg"}},
			Control: map[string]string{"conffiles": "/etc/dpkg/dpkg.cfg\n", "postinst": "#!/bin/sh\n"}},
		{Name: "libc-bin"},
		{Name: "redis-tools", Files: []tar.Header{File("./usr/bin/redis-server", "redis")}},
		{Name: "redis-server", Fields: "Depends: redis-tools (= 1.0)\n",
			Files: []tar.Header{File("./etc/redis/redis.conf", "bind 127.0.0.1\nappendonly no\nappendfsync everysec\n")}},
		{Name: "postgresql-common"},
		{Name: "openssh-sftp-server"},
		{Name: "rsync"},
		{Name: "linux-image-riscv64", Fields: "Depends: linux-image-6.1-riscv64 (= 1.0)\n"},
		{Name: "linux-image-6.1-riscv64", Files: modules},
	}
}

func NewKey(t *testing.T) *openpgp.Entity {
	t.Helper()
	key, err := openpgp.NewEntity("test", "", "test@example.org", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func NewArchive(t *testing.T, packages []Package) *Archive {
	t.Helper()
	a := &Archive{T: t, Key: NewKey(t), Cache: t.TempDir(), Suite: "trixie", cut: map[string][]int{}}
	a.Keyring = filepath.Join(t.TempDir(), "keys.gpg")
	var keys bytes.Buffer
	if err := a.Key.Serialize(&keys); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(a.Keyring, keys.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	a.Publish(packages, "1.0", a.Key)
	s := httptest.NewServer(a)
	t.Cleanup(s.Close)
	a.Mirror = s.URL + "/debian"
	return a
}

// Publish makes all files of the archive again, signed by key.
func (a *Archive) Publish(packages []Package, version string, key *openpgp.Entity) {
	a.T.Helper()
	files := map[string][]byte{}
	index := map[string]string{}
	for _, p := range packages {
		p.Arch = cmp.Or(p.Arch, "riscv64")
		d := p.deb(a.T, version)
		name := strings.TrimSuffix("pool/"+p.Name+"_"+p.Arch, "_riscv64") + ".deb"
		files[name] = d
		index[p.Arch] += fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: %s\n%sFilename: %s\nSize: %d\nSHA256: %x\n\n", p.Name, version, p.Arch, p.Fields, name, len(d), sha256.Sum256(d))
	}
	release := "Suite: stable\nCodename: " + a.Suite + "\nVersion: 13.9\nDate: Sat, 12 Sep 2026 07:55:41 UTC\nSHA256:\n"
	for arch, text := range index {
		plain, packed, at := []byte(text), xzOf(a.T, []byte(text)), "main/binary-"+arch+"/Packages"
		release += fmt.Sprintf(" %x %d %s\n %x %d %s.xz\n", sha256.Sum256(plain), len(plain), at, sha256.Sum256(packed), len(packed), at)
		files["dists/"+a.Suite+"/"+at+".xz"] = packed // no by-hash: the plain name must do
	}
	var signed bytes.Buffer
	w, err := clearsign.Encode(&signed, key.PrivateKey, nil)
	if err != nil {
		a.T.Fatal(err)
	}
	_, _ = w.Write([]byte(release))
	w.Close()
	files["dists/"+a.Suite+"/InRelease"] = signed.Bytes()
	a.mu.Lock()
	a.Files = files
	a.mu.Unlock()
}

// Tamper has what f returns served instead of a file, unless that is nil. Requests of a failed build may still be arriving.
func (a *Archive) Tamper(f func(path string) []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tamper = f
}

// Cut has the next answers for a file break off at some places.
func (a *Archive) Cut(path string, places []int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cut[path] = places
}

func (a *Archive) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	path := strings.TrimPrefix(r.URL.Path, "/debian/")
	a.Asked = append(a.Asked, strings.TrimSpace(path+" "+r.Header.Get("Range")))
	b, ok := a.Files[path]
	if a.tamper != nil {
		if changed := a.tamper(path); changed != nil {
			b, ok = changed, true
		}
	}
	if !ok {
		http.NotFound(w, r)
		return
	}
	if cut := a.cut[path]; len(cut) > 0 {
		a.cut[path] = cut[1:]
		from := 0
		if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); n == 1 {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, len(b)-1, len(b)))
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(b)-from))
		if from > 0 {
			w.WriteHeader(http.StatusPartialContent)
		}
		_, _ = w.Write(b[from:cut[0]])
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(b))
}

func Debugfs(t *testing.T, disk, command string) string {
	t.Helper()
	for _, bin := range []string{"debugfs", "/usr/sbin/debugfs"} {
		if out, err := exec.Command(bin, "-R", command, disk).Output(); err == nil {
			return string(out)
		}
	}
	t.Skip("debugfs is not installed")
	return ""
}

func (a *Archive) Requests(path string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	var out []string
	for _, r := range a.Asked {
		if strings.HasPrefix(r, path) {
			out = append(out, r)
		}
	}
	return strings.Join(out, ",")
}

// GreedyXZ is an empty .xz file up to the end of the header of its first block, which
// asks for a dictionary of 4 GiB.
var GreedyXZ = []byte("\xfd7zXZ\x00\x00\x01\x69\x22\xde\x36" + "\x02\x00\x21\x01\x28\x00\x00\x00\xe6\xa0\x11\xb3")

func ZbootOf(kind string, payload []byte) []byte {
	b := make([]byte, 64)
	copy(b, "MZ\x00\x00zimg")
	binary.LittleEndian.PutUint32(b[8:], 64)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(payload)))
	copy(b[24:], kind)
	return append(b, payload...)
}
