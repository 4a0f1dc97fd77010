// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"

	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/internal/imagetest"
)

func buildFrom(a *imagetest.Archive, packages ...string) (*image.Image, error) {
	return Build(context.Background(), Options{Dir: filepath.Join(a.T.TempDir(), "image"), Packages: packages, Mirror: a.Mirror,
		Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20})
}

func mustBuild(a *imagetest.Archive, packages ...string) *image.Image {
	a.T.Helper()
	i, err := buildFrom(a, packages...)
	if err != nil {
		a.T.Fatal(err)
	}
	return i
}

// wantError builds and wants an error with all these words, on one line.
func wantError(a *imagetest.Archive, words ...string) {
	a.T.Helper()
	_, err := buildFrom(a, "redis-server")
	if err == nil {
		a.T.Fatal("the build succeeded")
	}
	for _, w := range append(words, "") {
		if !strings.Contains(err.Error(), w) {
			a.T.Errorf("error lacks %q: %v", w, err)
		}
	}
	if strings.Contains(err.Error(), "\n") {
		a.T.Errorf("error has several lines: %v", err)
	}
}

// A package whose script would make a user and start a service gets both.
func TestServices(t *testing.T) {
	i := mustBuild(imagetest.NewArchive(t, imagetest.Standard()), "redis-server", "postgresql-common")
	imagetest.Fsck(t, i.Disk)
	for _, c := range []struct{ command, want string }{
		{"cat /etc/passwd", "redis:x:101:101::/var/lib/redis:/usr/sbin/nologin\npostgres:x:102:102::/var/lib/postgresql:/bin/sh\n"},
		{"stat /var/lib/postgresql", "User:   102   Group:   102"},
		{"cat /etc/tandem/services/postgresql", "initdb"},
		{"stat /etc/tandem/services/postgresql", "Mode:  0755"},
		{"cat /etc/tandem/ready/postgresql", ":1538 "},
		{"cat /etc/tandem/services/redis", " -- /etc/redis/redis.conf --daemonize no\n"},
		{"cat /etc/redis/redis.conf", "bind 127.0.0.1\nappendonly yes\nappendfsync always\nhz 1\n"},
		{"stat /etc/redis/redis.conf", "Mode:  0640"},
		{"stat /etc/redis/redis.conf", "User:   101   Group:   101"},
	} {
		if out := imagetest.Debugfs(t, i.Disk, c.command); !strings.Contains(out, c.want) {
			t.Errorf("%s: %q is missing from\n%s", c.command, c.want, out)
		}
	}
}

// A build gives an image that opens, whose disk fsck accepts and which holds
// the packages' files, our own, and the truth in dpkg's database.
func TestBuild(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	i := mustBuild(a, "redis-server")
	if stale := (image.Image{Manifest: image.Manifest{Scripts: "older"}}); !Current(i) || Current(&stale) {
		t.Error("an image's scripts are not told from older ones")
	}
	if i.Append != image.TraitsOf[image.RISCV64].Append || i.Manifest.KernelVersion != "6.1-riscv64" || i.Manifest.Release != "13.9" || len(i.Manifest.Packages) != 10 {
		t.Errorf("manifest %+v", i.Manifest)
	}
	imagetest.Fsck(t, i.Disk)
	for _, c := range []struct{ command, want string }{
		{"cat /usr/bin/cat", "cat"},
		{"stat /bin", `Fast link dest: "usr/bin"`},
		{"stat /var/run", `Fast link dest: "/run"`},
		{"stat /var/lock", `Fast link dest: "/run/lock"`},
		{"stat /usr/bin/dpkg2", "Links: 2"},
		{"cat /etc/profile", "profile\n"},
		{"cat /etc/passwd", "root:x:0:0:root:/root:/bin/sh\nredis:x:101:101::/var/lib/redis:/usr/sbin/nologin\n"},
		{"cat /etc/shadow", "root:*:"},
		{"stat /etc/shadow", "Mode:  0640"},
		{"stat /etc/shadow", "Group:    42"},
		{"stat /var/lib/redis", "User:   101   Group:   101"},
		{"stat /var/log/redis", "Group:     4"},
		{"cat /etc/tandem/services/redis", "/usr/bin/redis-server"},
		{"cat /var/lib/dpkg/status", "Package: dpkg\nStatus: install ok unpacked\n"},
		{"cat /var/lib/dpkg/status", "Conffiles:\n /etc/dpkg/dpkg.cfg 011134986548f3458aa3e7e2a7fceb8d\n"},
		{"cat /var/lib/dpkg/info/dpkg:riscv64.list", "/usr/bin/dpkg2\n"},
		{"stat /var/lib/dpkg/info/dpkg:riscv64.postinst", "Mode:  0755"},
		{"cat /usr/share/doc/base-files/copyright", "free"},
		{"stat /usr/sbin/init", `Fast link dest: "tandem-init"`},
		{"stat /tmp", "Mode:  01777"},
	} {
		if out := imagetest.Debugfs(t, i.Disk, c.command); !strings.Contains(out, c.want) {
			t.Errorf("%s: %q is missing from\n%s", c.command, c.want, out)
		}
	}
	if out := imagetest.Debugfs(t, i.Disk, "ls /usr/share/doc/base-files"); strings.Contains(out, "README") {
		t.Error("documentation was not left out")
	}
}

// Who asks for the kernel's package has all of it on the disk, its modules for instance.
func TestKernelOnDisk(t *testing.T) {
	i := mustBuild(imagetest.NewArchive(t, imagetest.Standard()), "linux-image-riscv64")
	for _, name := range []string{"/boot/vmlinux-6.1-riscv64", "/usr/lib/modules/6.1-riscv64/modules.builtin"} {
		if out := imagetest.Debugfs(t, i.Disk, "stat "+name); !strings.Contains(out, "Type: regular") {
			t.Errorf("%s is missing: %s", name, out)
		}
	}
	if b, err := os.ReadFile(i.Kernel); err != nil || !bytes.Equal(b, imagetest.FakeImage()) {
		t.Errorf("another kernel starts: %d bytes, %v", len(b), err)
	}
}

// Where the packages don't fit onto the disk, that is what is said.
func TestSmallDisk(t *testing.T) {
	a := imagetest.NewArchive(t, append(imagetest.Standard(), imagetest.Package{Name: "large", Files: []tar.Header{imagetest.File("./srv/large", strings.Repeat("x", 33<<20))}}))
	_, err := Build(context.Background(), Options{Dir: filepath.Join(t.TempDir(), "image"), Packages: []string{"large"}, Mirror: a.Mirror,
		Keyring: a.Keyring, CacheDir: a.Cache, Size: 32 << 20})
	if err == nil || !strings.Contains(err.Error(), "--size") || strings.Contains(err.Error(), "delete") {
		t.Errorf("33 MiB on 32: %v", err)
	}
}

// A host without an image's disk can boot a VM from it whose disk is elsewhere; for all
// else the image is broken.
func TestOpenBoot(t *testing.T) {
	i := mustBuild(imagetest.NewArchive(t, imagetest.Standard()))
	if err := os.Remove(i.Disk); err != nil {
		t.Fatal(err)
	}
	if _, err := image.Open(i.Dir); err == nil || !strings.Contains(err.Error(), "no disk") {
		t.Errorf("opened without its disk: %v", err)
	}
	b, err := image.OpenBoot(i.Dir)
	if err != nil || b.Kernel == "" || b.Initrd == "" || b.Disk != "" {
		t.Errorf("%+v, %v", b, err)
	}
}

// Users have homes, and the keys lie where the ssh server reads them, owned by
// whom they let in; the server runs as a service.
func TestUsers(t *testing.T) {
	a := imagetest.NewArchive(t, append(imagetest.Standard(), imagetest.Package{Name: sshServer, Files: []tar.Header{imagetest.File("./usr/sbin/dropbear", "dropbear")}}))
	const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIFVgvRZnqu5l8Tn8uWRCTqMnSWQtw6nPvTuBPPbbmHPD ada@home"
	i, err := Build(context.Background(), Options{Dir: filepath.Join(t.TempDir(), "image"), Mirror: a.Mirror, Keyring: a.Keyring,
		CacheDir: a.Cache, Size: 64 << 20, Users: []string{"ada", "bob"}, SSHKeys: []string{"no-pty " + key + "\n"}})
	if err != nil {
		t.Fatal(err)
	}
	imagetest.Fsck(t, i.Disk)
	for _, c := range []struct{ command, want string }{
		{"cat /etc/passwd", "ada:x:1000:1000::/home/ada:/bin/sh\nbob:x:1001:1001::/home/bob:/bin/sh\n"},
		{"cat /etc/group", "bob:x:1001:\n"},
		{"cat /etc/shadow", "ada:*:"},
		{"stat /home/bob", "User:  1001   Group:  1001"},
		{"stat /home/bob/.ssh", "Mode:  0700"},
		{"cat /home/bob/.ssh/authorized_keys", "no-pty " + key + "\n"},
		{"stat /home/ada/.ssh/authorized_keys", "User:  1000   Group:  1000"},
		{"stat /root/.ssh/authorized_keys", "Mode:  0600"},
		{"cat /etc/tandem/services/ssh", "dropbear"},
		{"cat /etc/shells", "/bin/sh\n"},
	} {
		if out := imagetest.Debugfs(t, i.Disk, c.command); !strings.Contains(out, c.want) {
			t.Errorf("%s: %q is missing from\n%s", c.command, c.want, out)
		}
	}
}

// Two builds from the same release are the same, and the second fetches only
// the releases.
func TestBuildTwice(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	one := mustBuild(a, "redis-server")
	a.Asked = nil
	two := mustBuild(a, "redis-server")
	if got := strings.Join(a.Asked, ","); strings.Count(got, "/InRelease") != len(a.Asked) {
		t.Errorf("the second build asked for %s", got)
	}
	for _, pair := range [][2]string{{one.Kernel, two.Kernel}, {one.Initrd, two.Initrd}, {one.Disk, two.Disk}, {one.Dir + "/image.json", two.Dir + "/image.json"}} {
		x, err1 := os.ReadFile(pair[0])
		y, err2 := os.ReadFile(pair[1])
		if err1 != nil || err2 != nil || !bytes.Equal(x, y) {
			t.Errorf("%s differs: %v %v", filepath.Base(pair[0]), err1, err2)
		}
	}
}

// A release signed by another key, changed after signing, or of another suite
// is refused before anything else is fetched.
func TestRelease(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	a.Publish(imagetest.Standard(), "1.0", imagetest.NewKey(t))
	wantError(a, "signature is not valid", "--keyring")
	a.Publish(imagetest.Standard(), "1.0", a.Key)
	good := a.Files["dists/trixie/InRelease"]
	for what, bad := range map[string][]byte{
		"signature is not valid":      bytes.Replace(good, []byte("13.9"), []byte("13.8"), 1),
		"not a single signed message": append(bytes.Clone(good), "Extra: 1\n"...),
		"not a single signed":         []byte("<html>"),
	} {
		a.Files["dists/trixie/InRelease"] = bad
		wantError(a, what, "--mirror")
	}
	for _, path := range a.Asked {
		if !strings.HasSuffix(path, "InRelease") {
			t.Errorf("fetched %s under a bad release", path)
		}
	}
	now := time.Date(2026, 9, 13, 0, 0, 0, 0, time.UTC)
	if _, err := verifyRelease(good, openpgp.EntityList{a.Key}, "forky", now); err == nil || !strings.Contains(err.Error(), `not "forky"`) {
		t.Errorf("another suite: %v", err)
	}
}

// While a mirror has a new release with the old index, or an index and nothing else of
// the new one, the release before serves: out of the cache, or by the suite's other name.
func TestBetweenReleases(t *testing.T) {
	const release, index = "dists/trixie/InRelease", "dists/trixie/main/binary-riscv64/Packages.xz"
	a := imagetest.NewArchive(t, imagetest.Standard())
	old := a.Files
	mustBuild(a, "redis-server")
	packages := imagetest.Standard()
	packages[0].Fields += "Homepage: https://new.example\n"
	a.Publish(packages, "1.0", a.Key)
	halfway := maps.Clone(old)
	halfway[release] = a.Files[release]
	a.Files = halfway
	mustBuild(a, "redis-server")
	if kept, err := os.ReadFile(filepath.Join(a.Cache, "release", "trixie")); err != nil || !bytes.Equal(kept, old[release]) {
		t.Errorf("the release in the cache is not the one used: %v", err)
	}

	a.Cache = t.TempDir()
	wantError(a, "index of trixie has changed", "--mirror")
	delete(halfway, index)
	wantError(a, "404")
	for _, name := range []string{release, index} {
		halfway[strings.Replace(name, "trixie", "stable", 1)] = old[name]
	}
	mustBuild(a, "redis-server")
	halfway["dists/stable/InRelease"] = bytes.Replace(old[release], []byte("13.9"), []byte("13.8"), 1)
	a.Cache = t.TempDir()
	wantError(a, "404")
}

// The keys in the program are Debian's for this release.
func TestDebianKeys(t *testing.T) {
	keys, err := readKeys("")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, k := range keys {
		got = append(got, fmt.Sprintf("%X", k.PrimaryKey.Fingerprint))
		if k.PrivateKey != nil {
			t.Error("a private key")
		}
	}
	want := "04B54C3CDCA79751B16BC6B5225629DF75B188BD 41587F7DB8C774BCCF131416762F67A0B2C39DE4"
	if s := strings.Join(got, " "); s != want {
		t.Errorf("fingerprints %s, want %s", s, want)
	}
}

// A package that the mirror or the cache changed is named with both hashes and
// what to do.
func TestChangedPackage(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	name := "pool/redis-tools.deb"
	good := a.Files[name]
	bad := bytes.Clone(good)
	bad[len(bad)/2] ^= 1
	a.Tamper(func(path string) []byte {
		if path == name {
			return bad
		}
		return nil
	})
	wantError(a, "redis-tools 1.0 has changed", fmt.Sprintf("expected SHA256 %x, found %x", sha256.Sum256(good), sha256.Sum256(bad)), "--mirror")
	a.Tamper(func(path string) []byte {
		if path == name {
			return append(bytes.Clone(good), 0)
		}
		return nil
	})
	wantError(a, "redis-tools 1.0 has changed", fmt.Sprintf("expected %d bytes", len(good)))
	a.Tamper(nil)
	mustBuild(a, "redis-server")
	cached := filepath.Join(a.Cache, "deb", fmt.Sprintf("%x.deb", sha256.Sum256(good)))
	if err := os.WriteFile(cached, bad, 0o600); err != nil {
		t.Fatal(err)
	}
	wantError(a, "redis-tools 1.0 has changed", cached, "delete that file")
	if err := os.Remove(cached); err != nil {
		t.Fatal(err)
	}
	mustBuild(a, "redis-server")
}

// A download that broke off goes on where it stopped; a part that belongs to
// something else is fetched again.
func TestResume(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	name := "pool/redis-tools.deb"
	good := a.Files[name]
	part := filepath.Join(a.Cache, "deb", fmt.Sprintf("%x.deb.part", sha256.Sum256(good)))
	if err := os.MkdirAll(filepath.Dir(part), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(part, good[:100], 0o600); err != nil {
		t.Fatal(err)
	}
	mustBuild(a, "redis-server")
	if got := a.Requests(name); got != name+" bytes=100-" {
		t.Errorf("asked %s", got)
	}

	a = imagetest.NewArchive(t, imagetest.Standard()) // answers that break off in this very build, and bring it further
	a.Cut(name, []int{200, 210, 220, 230, 240, 250})
	f := fetcher{client: http.DefaultClient, mirror: a.Mirror, retry: time.Millisecond}
	out := filepath.Join(t.TempDir(), "x")
	good = a.Files[name]
	sum := &counter{}
	if err := f.fetch(context.Background(), "x", name, out, fileio.Digest{Sha256: fmt.Sprintf("%x", sha256.Sum256(good)), Size: int64(len(good))}, sum); err != nil {
		t.Fatal(err)
	}
	want := name
	for _, at := range []int{200, 210, 220, 230, 240, 250} {
		want += fmt.Sprintf(",%s bytes=%d-", name, at)
	}
	if got := a.Requests(name); got != want {
		t.Errorf("asked %s", got)
	}
	if sum.n != int64(len(good)) {
		t.Errorf("progress says %d of %d bytes", sum.n, len(good))
	}
	a.Cut(name, slices.Repeat([]int{100}, tries+1)) // and that stay where they were
	if err := f.fetch(context.Background(), "x", name, out+"3", fileio.Digest{Sha256: fmt.Sprintf("%x", sha256.Sum256(good)), Size: int64(len(good))}, &counter{}); !errors.Is(err, errNetwork) {
		t.Errorf("a mirror that brings it no further: %v", err)
	}
	a.Cut(name, nil)

	if err := os.WriteFile(out+"2.part", bytes.Repeat([]byte("x"), 300), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := f.fetch(context.Background(), "x", name, out+"2", fileio.Digest{Sha256: fmt.Sprintf("%x", sha256.Sum256(good)), Size: int64(len(good))}, &counter{}); err != nil {
		t.Errorf("a stale part: %v", err)
	}
}

type counter struct{ n int64 }

func (c *counter) Add(n int64) { c.n += n }
func (c *counter) Done()       {}

// A package whose files climb out of it, or which holds no sane tar, is named.
func TestHostilePackage(t *testing.T) {
	for _, h := range []tar.Header{
		imagetest.File("../../etc/cron.d/x", "x"),
		imagetest.File("/etc/cron.d/x", "x"),
		{Name: "./x", Typeflag: tar.TypeLink, Linkname: "../../../etc/shadow"},
		{Name: "./x", Typeflag: tar.TypeLink, Linkname: "not/there"},
		imagetest.Dir("./usr/bin/busybox/"), // where a file is
	} {
		list := imagetest.Standard()
		for i := range list {
			if list[i].Name == "redis-tools" {
				list[i].Files = append(list[i].Files, h)
			}
		}
		a := imagetest.NewArchive(t, list)
		wantError(a, "package redis-tools 1.0")
	}
}

// A link that points above the root stays in the guest: nothing is written
// outside the image.
func TestLinkStaysInside(t *testing.T) {
	outside := t.TempDir()
	list := imagetest.Standard()
	for i := range list {
		if list[i].Name == "redis-tools" {
			list[i].Files = append(list[i].Files, tar.Header{Name: "./esc", Typeflag: tar.TypeSymlink, Linkname: "../../../.." + outside}, imagetest.File("./esc/inside", "guest"))
		}
	}
	a := imagetest.NewArchive(t, list)
	_, err := buildFrom(a, "redis-server")
	if entries, _ := os.ReadDir(outside); len(entries) > 0 {
		t.Fatalf("the host's %s was written to", outside)
	}
	if err == nil {
		t.Error("a dangling link in the way of a directory went unnoticed")
	}
}

// Without the network the cache serves, after the same checks; what it lacks is
// named.
func TestOffline(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	mustBuild(a)
	o := Options{Dir: filepath.Join(t.TempDir(), "i"), Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20, Offline: true}
	a.Asked = nil
	if _, err := Build(context.Background(), o); err != nil {
		t.Errorf("from the cache: %v", err)
	}
	o.Packages = []string{"redis-server"}
	if _, err := Build(context.Background(), o); err == nil || !strings.Contains(err.Error(), "is not in the cache") {
		t.Errorf("a package that is not there: %v", err)
	}
	if len(a.Asked) > 0 {
		t.Errorf("asked the mirror for %v", a.Asked)
	}
}

// A directory with other things in it is not touched, and one whose kernel
// changed does not open.
func TestDir(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	i := mustBuild(a)
	if err := os.WriteFile(i.Kernel, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := image.Open(i.Dir); err == nil || !strings.Contains(err.Error(), "create the image again") {
		t.Errorf("changed kernel: %v", err)
	}
	if _, err := image.Open(t.TempDir()); err == nil || !strings.Contains(err.Error(), "is not an image") {
		t.Errorf("no image: %v", err)
	}
	other := t.TempDir()
	if err := os.WriteFile(other+"/thesis.tex", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Build(context.Background(), Options{Dir: other, Mirror: a.Mirror}); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("a folder in use: %v", err)
	}
}

// The mirror comes from the flag, the environment, or apt's files, in both of
// their formats, and is never guessed.
func TestMirror(t *testing.T) {
	list := filepath.Join(t.TempDir(), "debian.list")
	if err := os.WriteFile(list, []byte("# mirrors\nhttps://far.example/debian\tpriority:3 type:deb\nhttps://near.example/debian/\tpriority:1\nhttps://any.example/debian\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ file, text, want string }{
		{"sources.list", "# deb http://commented/debian trixie main\ndeb cdrom:[x]/ trixie main\ndeb [arch=amd64 signed-by=/x] http://one.example/debian/ bookworm main\n", "http://one.example/debian"},
		{"sources.list.d/a.list", "deb-src http://src.example/debian trixie main\ndeb https://two.example/debian trixie contrib main\n", "https://two.example/debian"},
		{"sources.list.d/b.sources", "Types: deb\n# note\nURIs: http://vendor.example/apt\nSuites: nodistro\nComponents: main\n\nTypes: deb deb-src\nURIs: cdrom:x http://three.example/debian\nSuites: trixie trixie-updates\nComponents: main\n", "http://three.example/debian"},
		{"sources.list.d/c.sources", "Enabled: no\nTypes: deb\nURIs: http://off.example/debian\nSuites: trixie\nComponents: main\n", ""},
		{"sources.list", "deb http://sec.example/debian-security trixie-security main\ndeb http://u.example/ubuntu noble main\n", ""},
		{"sources.list.d/debian.sources", "Types: deb deb-src\nURIs: mirror+file://" + list + "\nSuites: trixie trixie-updates\nComponents: main\n", "https://near.example/debian"},
		{"sources.list", "deb mirror+file:" + list + " trixie main\n", "https://near.example/debian"},
		{"sources.list", "deb\t[ arch=riscv64\ttrusted=no ]\thttp://tab.example/debian\ttrixie main\n", "http://tab.example/debian"},
		{"sources.list", "debian http://no.example/debian trixie main\n", ""},
		{"sources.list.d/e.sources", "Types: deb\nURIs:\n mirror+file:/none\n ftp://x.example/debian\n http://third.example/debian\nSuites:\n trixie\nComponents: main\n", "http://third.example/debian"},
		{"sources.list.d/f.sources", "enabled: False\nTypes: deb\nURIs: http://off.example/debian\nSuites: trixie\nComponents: main\n", ""},
		{"sources.list.d/g.sources", "types: deb\nuris: http://lower.example/debian\nsuites: trixie\ncomponents: main\n", "http://lower.example/debian"},
		{"sources.list.d/d.list.save", "deb http://old.example/debian trixie main\n", ""},
	} {
		root := t.TempDir()
		name := filepath.Join(root, c.file)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := mirror("", "", root)
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: %q, %v; want %q", c.text, got, err, c.want)
		}
	}
	if got, err := mirror("http://given/debian/", "http://env/debian", t.TempDir()); got != "http://given/debian" || err != nil {
		t.Errorf("given: %q, %v", got, err)
	}
	if got, err := mirror("", "http://env/debian", t.TempDir()); got != "http://env/debian" || err != nil {
		t.Errorf("environment: %q, %v", got, err)
	}
	if _, err := mirror("ftp://x/", "", t.TempDir()); err == nil {
		t.Error("a mirror that is not of the web was taken")
	}
	if _, err := mirror("", "", t.TempDir()); !errors.Is(err, ErrNoMirror) {
		t.Errorf("none: %v", err)
	}
}

// An initrd has its files in newc format, each aligned, and the order of modules.
func TestInitrd(t *testing.T) {
	var b bytes.Buffer
	if err := WriteInitrd(&b, []byte("busybox!"), []module{{"virtio_mmio", []byte("abc")}, {"ext4", []byte("defgh")}}); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for rest := b.Bytes(); ; {
		var f [13]uint32
		for i := range f {
			if _, err := fmt.Sscanf(string(rest[6+8*i:14+8*i]), "%X", &f[i]); err != nil {
				t.Fatal(err)
			}
		}
		if string(rest[:6]) != "070701" {
			t.Fatalf("magic %q", rest[:6])
		}
		name := string(rest[110 : 110+f[11]-1])
		rest = rest[(110+f[11]+3)&^3:]
		if name == "TRAILER!!!" {
			break
		}
		got[name] = fmt.Sprintf("%o %d,%d %s", f[1], f[9], f[10], rest[:f[6]])
		rest = rest[(f[6]+3)&^3:]
	}
	for name, want := range map[string]string{
		"dev/console":            "20600 5,1 ",
		"bin/busybox":            "100755 0,0 busybox!",
		"modules/ext4.ko":        "100644 0,0 defgh",
		"modules/virtio_mmio.ko": "100644 0,0 abc",
		"modules/order":          "100644 0,0 virtio_mmio\next4\n",
		"init":                   "100755 0,0 " + string(initScript),
	} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
}
