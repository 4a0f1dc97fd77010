// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"tandem/internal/base/child"
	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// webImage is a container image: busybox, with a page to serve.
func webImage(t *testing.T) v1.Image {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range []struct{ name, link, data string }{
		{"bin/busybox", "", string(lab.Run(t, "debugfs", "-R", "cat /usr/bin/busybox", lab.Guest(t)+"/disk.raw"))},
		{"bin/sh", "busybox", ""}, {"bin/httpd", "busybox", ""}, {"bin/id", "busybox", ""},
		{"etc/passwd", "", "root:x:0:0::/root:/bin/sh\nweb:x:33:33::/www:/bin/sh\n"},
		{"www/index.html", "", "hello from a container\n"},
	} {
		h := tar.Header{Name: f.name, Mode: 0o755, Typeflag: tar.TypeReg, Size: int64(len(f.data))}
		if f.link != "" {
			h = tar.Header{Name: f.name, Mode: 0o777, Typeflag: tar.TypeSymlink, Linkname: f.link}
		}
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		w.Write([]byte(f.data))
	}
	w.Close()
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil })
	if err != nil {
		t.Fatal(err)
	}
	img, err := mutate.AppendLayers(empty.Image, layer)
	if err != nil {
		t.Fatal(err)
	}
	img, err = mutate.ConfigFile(img, &v1.ConfigFile{OS: "linux", Architecture: string(image.DefaultArch()), RootFS: lab.Must(img.ConfigFile()).RootFS, Config: v1.Config{
		Entrypoint: []string{"sh", "-c"}, Cmd: []string{"exec httpd -f -p 8080"}, User: "web", WorkingDir: "/www"}})
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// served gets a page of a guest from a forwarded port, until it has some text.
func served(t *testing.T, vm *lab.Console, addr, text string) {
	t.Helper()
	get := func() string {
		r, err := http.Get("http://" + addr + "/")
		if err != nil {
			return ""
		}
		defer r.Body.Close()
		b, _ := io.ReadAll(r.Body)
		return string(b)
	}
	if !lab.Eventually(lab.Patience, 100*time.Millisecond, func() bool { return strings.Contains(get(), text) }) {
		t.Fatalf("it serves nothing:\n%s", vm.Tail())
	}
}

// A container image from a registry boots: its program serves a port, ends at Ctrl-C,
// and its exit code is the command's.
func TestContainer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	server := httptest.NewServer(registry.New())
	defer server.Close()
	tag := lab.Must(name.NewTag(strings.TrimPrefix(server.URL, "http://") + "/web:1"))
	if err := remote.Write(tag, webImage(t)); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, args := range [][]string{{dir + "/web"}, {dir + "/seven", "--", "id; exit 7"}} {
		if out, diag, code := lab.Tandem(t, append([]string{"image", "pull", "docker://" + tag.Name()}, args...)...); code != 0 {
			t.Fatalf("pull: exit code %d: %s%s", code, out, diag)
		}
	}
	seven := lab.Start(t, "run", dir+"/seven")
	seven.Expect("uid=33(web) gid=33")
	if code := seven.Wait(); code != 7 {
		t.Errorf("exit code %d, want 7", code)
	}
	addr := lab.Must(child.FreeAddrs(1))[0]
	web := lab.Start(t, "run", dir+"/web", "--forward", addr+":8080")
	served(t, web, addr, "hello from a container\n")
	fmt.Fprint(web.In, "\x03")
	if code := web.Wait(); code != 130 {
		t.Errorf("exit code %d after Ctrl-C, want 130 (128 and SIGINT)", code)
	}
}

// A qcow2 disk with a partition table boots by the kernel found in it, grows, and has
// cloud-init's disk beside it; and by U-Boot, by what extlinux.conf says.
func TestImportedDisk(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	img, dir := lab.GuestFor(t, image.RISCV64), t.TempDir()
	disk := filepath.Join(dir, "disk.raw")
	conf := "default d\nlabel d\n  kernel /boot/vmlinux-6\n  initrd /boot/initrd.img-6\n  append root=/dev/vda1 rw console=ttyS0\n"
	files := "mkdir /boot/extlinux\nwrite " + dir + "/conf /boot/extlinux/extlinux.conf\nwrite " + img + "/kernel /boot/vmlinux-6\nwrite " + img + "/initrd /boot/initrd.img-6\n"
	for name, text := range map[string]string{"conf": conf, "files": files} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	lab.Run(t, "debugfs", "-w", "-f", dir+"/files", img+"/disk.raw")
	lab.Run(t, "truncate", "-s", "1026M", disk)
	table := exec.Command("sfdisk", "-q", disk)
	table.Stdin = strings.NewReader("label: gpt\n1: start=2048, size=2097152, type=linux, attrs=LegacyBIOSBootable\n")
	if out, err := table.CombinedOutput(); err != nil {
		t.Fatalf("sfdisk: %v: %s", err, out)
	}
	lab.Run(t, "dd", "if="+img+"/disk.raw", "of="+disk, "bs=1M", "seek=1", "conv=notrunc,sparse", "status=none")
	lab.Run(t, "qemu-img", "convert", "-c", "-O", "qcow2", disk, dir+"/cloud.qcow2")
	for _, c := range []struct {
		args   []string
		expect string
	}{
		{[]string{"--size", "2G", "--hostname", "web"}, "vda: vda1"},
		{[]string{"--boot", "uefi", "--hostname", "web", "--replace"}, "Found /boot/extlinux/extlinux.conf"},
	} {
		out, diag, code := lab.Tandem(t, append([]string{"image", "import", dir + "/cloud.qcow2", dir + "/vm"}, c.args...)...)
		if code != 0 {
			t.Fatalf("import %v: exit code %d: %s%s", c.args, code, out, diag)
		}
		vm := lab.Start(t, "run", dir+"/vm")
		vm.Expect(c.expect)
		vm.Expect(lab.Ready)
		vm.Ask("od -A n -c -j 32808 -N 6 /dev/vdb | tr -d ' \\n'; echo .", "cidata.")
		if code := vm.PowerOff(); code != 0 {
			t.Errorf("exit code %d", code)
		}
	}
}

// A package whose script must run is configured while the image is built: its command by
// alternatives is there, and dpkg has nothing left to do. Its service runs with the guest, and ends in order.
func TestConfiguredImage(t *testing.T) {
	t.Parallel()
	lab.Binary(t)
	dir := t.TempDir() + "/tools"
	if out, diag, code := lab.Tandem(t, "image", "build", dir, "--packages", "xz-utils,nginx-light"); code != 0 {
		t.Fatalf("build: exit code %d: %s%s", code, out, diag)
	}
	if link := string(lab.Run(t, "debugfs", "-R", "stat /etc/alternatives/lzma", dir+"/disk.raw")); !strings.Contains(link, "/usr/bin/xz") {
		t.Errorf("lzma leads nowhere:\n%s", link)
	}
	status := string(lab.Run(t, "debugfs", "-R", "cat /var/lib/dpkg/status", dir+"/disk.raw"))
	if strings.Contains(status, "unpacked") || !strings.Contains(status, "Package: xz-utils\nStatus: install ok installed\n") {
		t.Errorf("not configured:\n%s", status)
	}
	vm := lab.Start(t, "run", dir)
	vm.Expect(lab.Ready)
	vm.Ask("wget -q -O - http://127.0.0.1/ | grep title", "Welcome to nginx")
	vm.TypeLine("poweroff")
	if code := vm.Wait(); code != 0 {
		t.Errorf("exit code %d after poweroff", code)
	}
	if log := string(lab.Run(t, "debugfs", "-R", "cat /var/log/tandem/nginx.log", dir+"/disk.raw")); !strings.Contains(log, "Stopping nginx") {
		t.Errorf("the service didn't end in order:\n%s", log)
	}
}

// With systemd-sysv among its packages a guest has systemd, with all that it needs to be reached.
func TestSystemdImage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	lab.Binary(t)
	dir, addr := t.TempDir()+"/web", lab.Must(child.FreeAddrs(1))[0]
	if out, diag, code := lab.Tandem(t, "image", "build", dir, "--packages", "systemd-sysv,nginx-light", "--size", "2G"); code != 0 {
		t.Fatalf("build: exit code %d: %s%s", code, out, diag)
	}
	served(t, lab.Start(t, "run", dir, "--memory", "1G", "--forward", addr+":80"), addr, "Welcome to nginx")
}
