// SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/internal/imagetest"
)

// container makes a container image of layers, each a list of tar headers with
// their content in Uname.
func container(t *testing.T, arch image.Arch, config v1.Config, layers ...[]tar.Header) v1.Image {
	t.Helper()
	img := v1.Image(empty.Image)
	for _, l := range layers {
		b := imagetest.TarOf(t, l)
		layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), nil })
		if err != nil {
			t.Fatal(err)
		}
		if img, err = mutate.AppendLayers(img, layer); err != nil {
			t.Fatal(err)
		}
	}
	c, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	c = c.DeepCopy()
	c.OS, c.Architecture, c.Config, c.Created = "linux", string(arch), config, v1.Time{Time: time.Unix(1700000000, 0)}
	if img, err = mutate.ConfigFile(img, c); err != nil {
		t.Fatal(err)
	}
	return img
}

// writeLayout writes images with tags into a new layout directory.
func writeLayout(t *testing.T, images map[string]v1.Image) string {
	t.Helper()
	dir := t.TempDir()
	l, err := layout.Write(dir, empty.Index)
	if err != nil {
		t.Fatal(err)
	}
	for tag, img := range images {
		if err := l.AppendImage(img, layout.WithAnnotations(map[string]string{refName: tag})); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func pullFrom(a *imagetest.Archive, o PullOptions) (*image.Image, error) {
	o.Dir = filepath.Join(a.T.TempDir(), "image")
	o.Archive = debian.Options{Arch: o.Archive.Arch, Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache}
	if o.Size == 0 {
		o.Size = 64 << 20
	}
	return Pull(context.Background(), o)
}

var shell = v1.Config{Cmd: []string{"sh", "-c", "it's"}, Env: []string{"PATH=/bin", "A=b c", "x.y=1"}, WorkingDir: "/srv", User: "web",
	ExposedPorts: map[string]struct{}{"80/tcp": {}, "53/udp": {}}}

func shellLayers() [][]tar.Header {
	return [][]tar.Header{
		{imagetest.Dir("bin/"), imagetest.File("bin/sh", "sh"), imagetest.Dir("etc/"), imagetest.File("etc/passwd", "root:x:0:0::/root:/bin/sh\nweb:x:33:34::/var/www:/bin/sh\n"),
			imagetest.File("old", "o"), imagetest.Dir("full/"), imagetest.File("full/a", "a"), imagetest.Dir("full/sub/"), imagetest.File("full/sub/b", "b"), imagetest.File("changes", "1"), imagetest.File("becomes", "file"),
			{Name: "lib", Typeflag: tar.TypeSymlink, Linkname: "usr/lib"}, imagetest.Dir("usr/lib/")},
		{imagetest.File(".wh.old", ""), imagetest.File("full/new", "n"), imagetest.File("full/.wh..wh..opq", ""), imagetest.File("changes", "2"), imagetest.Dir("becomes/"), imagetest.File("becomes/in", "x"),
			imagetest.File("lib/through", "t"), {Name: "hard", Typeflag: tar.TypeLink, Linkname: "bin/sh"}},
	}
}

// A container image of a layout becomes a disk: layers one over the other with what
// they take away, and an init that starts the program as its configuration says.
func TestPullLayout(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	layers := shellLayers()
	from := writeLayout(t, map[string]v1.Image{"latest": container(t, image.RISCV64, shell, layers...), "x86": container(t, "amd64", shell, layers...)})
	i, err := pullFrom(a, PullOptions{Reference: "oci:" + from + ":latest", Hostname: "box", Env: []string{"C=d"}})
	if err != nil {
		t.Fatal(err)
	}
	if i.Manifest.Kind != image.KindOCI || strings.Join(i.Manifest.Ports, " ") != "53/udp 80/tcp" || i.Append != containerAppend(image.TraitsOf[image.RISCV64]) || !debian.Current(i) {
		t.Errorf("manifest %+v", i.Manifest)
	}
	imagetest.Fsck(t, i.Disk)
	for _, c := range []struct{ command, want string }{
		{"cat /changes", "2"},
		{"cat /becomes/in", "x"},
		{"cat /usr/lib/through", "t"},
		{"cat /hard", "sh"},
		{"stat /bin/sh", "Links: 2"},
		{"ls -p /full", "/new/"},
		{"cat /etc/hostname", "box\n"},
		{"cat /.tandem/busybox", "busybox!"},
		{"cat /.tandem/init", "udhcpc -i eth0"},
		{"cat /.tandem/run", "#!/.tandem/busybox sh\n"},
		{"cat /.tandem/run", "'HOME=/var/www'"},
		{"cat /.tandem/run", "'A=b c' 'x.y=1' 'C=d' '/bin/sh' '-c' 'it'\\''s'\n"},
		{"cat /.tandem/run", "cd '/srv' || exit 125\nexec /.tandem/busybox start-stop-daemon -S -c 33:34 -x '/bin/sh' "},
		{"stat /srv", "Type: directory"},
	} {
		if out := imagetest.Debugfs(t, i.Disk, c.command); !strings.Contains(out, c.want) {
			t.Errorf("%s: %q is missing from\n%s", c.command, c.want, out)
		}
	}
	for _, gone := range []string{"/old", "/full/a", "/full/sub", "/.wh.old", "/full/.wh..wh..opq"} {
		if out := imagetest.Debugfs(t, i.Disk, "stat "+gone); strings.Contains(out, "Inode:") {
			t.Errorf("%s is still there", gone)
		}
	}
	i, err = pullFrom(a, PullOptions{Reference: "oci:" + from + ":latest", Command: []string{"/bin/sh"}})
	if err != nil {
		t.Fatal(err)
	}
	if out := imagetest.Debugfs(t, i.Disk, "cat /.tandem/run"); !strings.HasSuffix(out, "'x.y=1' '/bin/sh'\n") {
		t.Errorf("another command: %s", out)
	}
}

// A registry's index gives the variant for the processor that was asked for; what it lacks is said with a remedy.
func TestPullRegistry(t *testing.T) {
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	root := v1.Config{Entrypoint: []string{"/bin/sh"}, User: "0"}
	index := mutate.AppendManifests(empty.Index,
		mutate.IndexAddendum{Add: container(t, "amd64", root, shellLayers()...), Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: "amd64"}}},
		mutate.IndexAddendum{Add: container(t, image.RISCV64, root, shellLayers()...), Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: "riscv64"}}})
	tag, err := name.NewTag(host + "/team/web:1")
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.WriteIndex(tag, index); err != nil {
		t.Fatal(err)
	}
	x86, _ := name.NewTag(host + "/team/x86:1")
	if err := remote.Write(x86, container(t, "amd64", root)); err != nil {
		t.Fatal(err)
	}
	a := imagetest.NewArchive(t, imagetest.Standard())
	riscv64 := debian.Options{Arch: image.RISCV64}
	i, err := pullFrom(a, PullOptions{Reference: "docker://" + host + "/team/web:1", Archive: riscv64})
	if err != nil {
		t.Fatal(err)
	}
	if out := imagetest.Debugfs(t, i.Disk, "cat /.tandem/run"); !strings.HasSuffix(out, " '/bin/sh'\n") || !strings.Contains(out, "'HOME=/root'") || strings.Contains(out, "start-stop") {
		t.Errorf("run: %s", out)
	}
	if i.Manifest.Digest == "" || !strings.Contains(i.String(), "docker://") {
		t.Errorf("%+v", i.Manifest)
	}
	server2 := httptest.NewServer(nil)
	server2.Close()
	for ref, want := range map[string]string{
		host + "/team/web:2": "has no team/web:2",
		host + "/team/x86:1": "linux/amd64: pull it with --arch amd64, or choose an image for linux/riscv64",
		"docker://" + strings.TrimPrefix(server2.URL, "http://") + "/x": "can be reached",
		"docker://UPPER/x": "expected docker://NAME[:TAG] or oci:DIR[:TAG]",
		"oci:/none":        "not an OCI layout",
		"oci:/none:tag":    "/none is not an OCI layout",
	} {
		if _, err := pullFrom(a, PullOptions{Reference: ref, Archive: riscv64}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", ref, err, want)
		}
	}
}

// A layer that changed, climbs out, or doesn't fit is refused; so is a program that
// isn't there; nothing is left behind.
func TestPullRefusals(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	changed := writeLayout(t, map[string]v1.Image{"l": container(t, image.RISCV64, shell, shellLayers()...)})
	blobs, _ := filepath.Glob(changed + "/blobs/sha256/*")
	for _, blob := range blobs {
		good, err := os.ReadFile(blob)
		if err != nil {
			t.Fatal(err)
		}
		bad := bytes.Clone(good)
		bad[3] ^= 0x40 // in JSON a letter; in gzip's header a flag that nobody needs
		if err := os.WriteFile(blob, bad, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := pullFrom(a, PullOptions{Reference: "oci:" + changed}); err == nil || !strings.Contains(err.Error(), "is wrong: expected sha256:") {
			t.Errorf("changed %.20q: %v", good, err)
		}
		if err := os.WriteFile(blob, good, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	one := func(c v1.Config, headers ...tar.Header) string {
		return "oci:" + writeLayout(t, map[string]v1.Image{"l": container(t, image.RISCV64, c, append([]tar.Header{imagetest.File("bin/sh", "s")}, headers...))})
	}
	run := v1.Config{Cmd: []string{"/bin/sh"}}
	for _, c := range []struct {
		what string
		o    PullOptions
		want string
	}{
		{"climbs", PullOptions{Reference: one(run, imagetest.File("../x", ""))}, `its file "../x"`},
		{"link climbs", PullOptions{Reference: one(run, tar.Header{Name: "l", Typeflag: tar.TypeLink, Linkname: "../../etc/shadow"})}, `a link to "../../etc/shadow"`},
		{"link to nothing", PullOptions{Reference: one(run, tar.Header{Name: "l", Typeflag: tar.TypeLink, Linkname: "none"})}, "no such file"},
		{"full", PullOptions{Reference: one(run, imagetest.File("big", strings.Repeat("x", 33<<20))), Size: 32 << 20}, "--size"},
		{"big configuration", PullOptions{Reference: one(v1.Config{Cmd: []string{strings.Repeat("x", maxConfig)}})}, "configuration is"},
		{"no program", PullOptions{Reference: one(v1.Config{})}, "give one after --"},
		{"program missing", PullOptions{Reference: one(v1.Config{Cmd: []string{"none"}})}, "none is not in its PATH"},
		{"path missing", PullOptions{Reference: one(run), Command: nil, Env: []string{"PATH"}}, "expected NAME=VALUE"},
		{"user missing", PullOptions{Reference: one(v1.Config{Cmd: []string{"/bin/sh"}, User: "bob"})}, "user bob"},
		{"group missing", PullOptions{Reference: one(v1.Config{Cmd: []string{"/bin/sh"}, User: "5:crew"})}, "group crew"},
		{"two tags", PullOptions{Reference: "oci:" + writeLayout(t, map[string]v1.Image{"a": container(t, image.RISCV64, run), "b": container(t, image.RISCV64, shell)})}, "add a tag, one of"},
		{"no such tag", PullOptions{Reference: one(run) + ":zzz", Archive: debian.Options{Arch: image.RISCV64}}, "no tag zzz for riscv64: it has l"},
	} {
		_, err := pullFrom(a, c.o)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

// A mark hides what lower layers have, never what its own layer brings, in whatever order
// the two come (OCI image spec, layer.md, "Whiteouts").
func TestWhiteouts(t *testing.T) {
	lower := []tar.Header{imagetest.Dir("a/"), imagetest.File("a/old", "1"), imagetest.Dir("a/deep/"), imagetest.File("a/deep/old", "1"), imagetest.File("b", "1"), imagetest.Dir("c/"), imagetest.File("c/old", "1"), imagetest.File("kept", "1")}
	opq, whiteA, whiteB := imagetest.File("a/.wh..wh..opq", ""), imagetest.File(".wh.a", ""), imagetest.File(".wh.b", "")
	newA, newDeep, newB := imagetest.File("a/new", "2"), imagetest.File("a/deep/new", "2"), imagetest.File("b", "2")
	driver := imagetest.File(".wh..wh.plnk/12.34", "x")
	a := imagetest.NewArchive(t, imagetest.Standard())
	for name, layer := range map[string][]tar.Header{
		"marks first":           {opq, whiteB, newA, newDeep, newB},
		"marks last":            {newA, newDeep, newB, opq, whiteB, driver},
		"the folder, last":      {newB, newDeep, newA, whiteA, whiteB},
		"the folder, first":     {whiteA, whiteB, newB, newDeep, newA},
		"the folder and itself": {imagetest.Dir("a/"), newDeep, whiteA, newA, opq, whiteB, newB},
	} {
		from := writeLayout(t, map[string]v1.Image{"latest": container(t, image.RISCV64, v1.Config{Cmd: []string{"/kept"}}, lower, layer)})
		i, err := pullFrom(a, PullOptions{Reference: "oci:" + from})
		if err != nil {
			t.Fatal(err)
		}
		imagetest.Fsck(t, i.Disk)
		for path, want := range map[string]string{"/a/new": "2", "/a/deep/new": "2", "/b": "2", "/kept": "1", "/c/old": "1", "/a/old": "", "/a/deep/old": "", "/.wh..wh.plnk/12.34": ""} {
			if got := imagetest.Debugfs(t, i.Disk, "cat "+path); got != want {
				t.Errorf("%s: %s holds %q, want %q", name, path, got, want)
			}
		}
	}
}

// What a configuration says beside the program is carried over, or somebody hears that it
// is not.
func TestContainerConfig(t *testing.T) {
	a := imagetest.NewArchive(t, imagetest.Standard())
	capable := imagetest.File("bin/ping", "ping")
	capable.PAXRecords = map[string]string{"SCHILY.xattr.security.capability": "x", "SCHILY.xattr.user.mark": "y", "SCHILY.xattr.com.apple.provenance": "z"}
	layer := []tar.Header{imagetest.File("bin/sh", "sh"), capable, imagetest.File("etc/hosts", "10.0.0.1 db"),
		{Name: "etc/resolv.conf", Typeflag: tar.TypeSymlink, Linkname: "../run/systemd/resolve/stub-resolv.conf"}}
	from := writeLayout(t, map[string]v1.Image{"latest": container(t, image.RISCV64, v1.Config{Cmd: []string{"sh"}, User: "1234:99", StopSignal: "SIGRTMIN+3", WorkingDir: "made/here",
		Volumes: map[string]struct{}{"/data/db": {}}, Labels: map[string]string{"maker": "us"}, Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "check"}}}, layer)})
	said := ""
	i, err := Pull(context.Background(), PullOptions{Dir: filepath.Join(t.TempDir(), "image"), Reference: "oci:" + from, Size: 64 << 20, Hostname: "box",
		Archive: debian.Options{Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache, Progress: image.NewProgress(imagetest.Writer(func(b []byte) { said += string(b) }))}})
	if err != nil {
		t.Fatal(err)
	}
	if want := "not carried over: its health check, check\n"; !strings.Contains(said, want) {
		t.Errorf("%q is missing from %q", want, said)
	}
	if i.Manifest.Labels["maker"] != "us" {
		t.Errorf("labels %v", i.Manifest.Labels)
	}
	for _, c := range []struct{ command, want string }{
		{"ea_list /bin/ping", `security.capability (1) = "x"`},
		{"ea_list /bin/ping", `user.mark (1) = "y"`},
		{"cat /.tandem/init", "kill -37 "},
		{"cat /.tandem/run", "chown 1234 "},
		{"cat /.tandem/run", "-c 1234:99 "},
		{"cat /etc/passwd", "user1234:x:1234:99::/:/bin/sh\n"},
		{"stat /made/here", "Type: directory"},
		{"stat /data/db", "Type: directory"},
		{"stat /etc/resolv.conf", "Type: regular"},
		{"cat /etc/hosts", "10.0.0.1 db\n127.0.0.1 localhost\n::1 localhost\n127.0.1.1 box\n"},
	} {
		if out := imagetest.Debugfs(t, i.Disk, c.command); !strings.Contains(out, c.want) {
			t.Errorf("%s: %q is missing from\n%s", c.command, c.want, out)
		}
	}
	for text, want := range map[string]int{"": 15, "SIGQUIT": 3, "int": 2, "9": 9, "RTMAX-1": 63, "SIGRTMIN": 34} {
		if got, ok := signalNumber(text); got != want || !ok {
			t.Errorf("signal %q: %d, %t", text, got, ok)
		}
	}
	for _, text := range []string{"SIGNONE", "0", "65", "RTMAX+1", "-1", "TERM+1"} {
		if _, ok := signalNumber(text); ok {
			t.Errorf("signal %q is taken", text)
		}
	}
}
