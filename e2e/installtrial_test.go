// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/image"
	"tandem/image/cpio"
)

// installTime bounds one stage of the installation; it is no measure of anything.
const installTime = 3 * time.Hour

// Debian's installer boots from an ISO image under UEFI, and installs a system with LUKS on software RAID
// onto the empty disks of a protected VM. The primary is killed while the base system is unpacked. The
// installation finishes, and the system boots from its disks although the disc is still there.
// TANDEM_INSTALL_TRIAL names the directory for the screenshots.
func TestInstallTrial(t *testing.T) {
	pictures := os.Getenv("TANDEM_INSTALL_TRIAL")
	if pictures == "" {
		t.Skip("this takes long: run make install-trial")
	}
	hosts := []string{"n1", "n2", "n3"}
	l := newLab(t, hosts...)
	l.serveMirror("10.99.0.1:8080")
	l.start(labWorld, "switch", "--listen", "10.99.0.1:7077", "--lease", "trial=10.77.0.2")
	l.formCluster(hosts...)
	l.ask("n1", "create", "trial", "--firmware", l.firmwareFor(image.UEFI), "--cdrom", l.installerISO(), "--memory", "1G", "--ft", "--timeout", "5s",
		"--max-lag", "2s", "--disk", "replicated,size=3G", "--disk", "replicated,size=3G", "--drives", "0", "--network", "switch:10.99.0.1:7077", "--start")
	t.Log("the cluster is in", l.dir)
	began := time.Now()
	stage := func(text string) {
		t.Helper()
		l.until(text, installTime, func() bool { return l.consolesHave("trial", text) })
		t.Logf("%v: %s", time.Since(began).Round(time.Second), text)
	}
	screenshot := func(name string) { l.ask("n1", "screenshot", "trial", "--output", filepath.Join(pictures, name)) }

	stage("Menu item 'partman-base' selected")
	stage("debootstrap: Unpacking")
	first := l.protectedOn("n1", "trial")
	if err := syscall.Kill(l.pid(first, "trial"), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	t.Logf("%v: killed the primary on %s", time.Since(began).Round(time.Second), first)
	l.until("a failover", installTime, func() bool { p := l.vm("n1", "trial").Primary; return p != nil && p.Node != first })
	l.protectedOn("n1", "trial")
	screenshot("install-installer.png")
	stage("Menu item 'finish-install' selected")

	stage("Please unlock disk")
	c := l.console("n1", "trial")
	c.typeLine("open sesame")
	stage("trial login:")
	c.typeLine("root")
	stage("Password:")
	c.typeLine("trial")
	stage("root@trial")
	c.ask("echo layers=$(lsblk -rsno TYPE $(findmnt -no SOURCE /) | head -n 3) efi=$(cat /sys/firmware/efi/fw_platform_size) mirrors=$(grep -c UU /proc/mdstat)",
		"layers=lvm crypt raid1 efi=64 mirrors=2")
	c.ask(`{ printf '\ec'; head -n 1 /etc/os-release; efibootmgr | grep -e Current -e debian | cut -f 1; echo; lsblk; } >/dev/tty1; echo shown=$((40+2))`, "shown=42")
	screenshot("install-system.png")
	l.protectedOn("n1", "trial")
	if events := l.ask("n1", "events", "trial"); strings.Contains(events, "diverged") || strings.Count(events, "is the VM now") == 0 {
		t.Errorf("the events show a divergence, or no failover:\n%s", events)
	}
}

// installerISO makes an image of Debian's network installer, with the answers of testdata/preseed.cfg.
func (l *lab) installerISO() string {
	const dir = "usr/lib/debian-installer/images/13/amd64/text/debian-installer/amd64/"
	files := debianFiles(l.t, []string{"debian-installer-13-netboot-amd64"}, dir+"linux", dir+"initrd.gz")
	initrd := bytes.NewBuffer(files["initrd.gz"])
	initrd.Write(make([]byte, -initrd.Len()&3)) // the kernel wants the next archive aligned
	if err := cpio.Write(initrd, []cpio.File{{Name: "preseed.cfg", Mode: cpio.Regular | 0o644, Data: fileContent(l.t, "testdata/preseed.cfg")}}); err != nil {
		l.t.Fatal(err)
	}
	iso := l.path("debian.iso")
	makeBootableISO(l.t, iso, files["linux"], initrd.Bytes(), "priority=critical")
	return iso
}

// serveMirror offers the host's Debian mirror at an address in the lab, which has no route out.
func (l *lab) serveMirror(address string) {
	l.t.Helper()
	uri, err := image.Reach(l.t.Context(), "", "trixie")
	if err != nil {
		l.t.Fatal(err)
	}
	mirror, err := url.Parse(uri)
	var ln net.Listener
	if err == nil {
		err = l.inside(labWorld, func() (err error) { ln, err = net.Listen("tcp", address); return err })
	}
	if err != nil {
		l.t.Fatal(err)
	}
	proxy := http.NewServeMux()
	proxy.Handle("/", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(mirror) }})
	for name, content := range releaseFiles(l.t, uri) {
		proxy.HandleFunc("/dists/trixie/"+name, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, content) })
	}
	s := &http.Server{Handler: http.StripPrefix("/debian", proxy), ReadHeaderTimeout: patience}
	go s.Serve(ln)
	l.t.Cleanup(func() { s.Close() })
}

// releaseFiles splits a mirror's InRelease into Release and Release.gpg, which the installer verifies. A
// caching mirror may hold those two files from different days, and then the signature does not match.
func releaseFiles(t *testing.T, mirror string) map[string]string {
	t.Helper()
	const begin = "-----BEGIN PGP SIGNATURE-----"
	resp, err := http.Get(mirror + "/dists/trixie/InRelease")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	_, signed, _ := strings.Cut(string(b), "\n\n")
	text, signature, ok := strings.Cut(signed, "\n"+begin)
	if err != nil || !ok {
		t.Fatalf("the mirror's InRelease has no signature: %v", err)
	}
	return map[string]string{"Release": text, "Release.gpg": begin + signature}
}

// consolesHave reports whether a VM has printed a text on any host.
func (l *lab) consolesHave(vm, text string) bool {
	logs, _ := filepath.Glob(l.path("*", "state", "console", vm+".log"))
	for _, name := range logs {
		if b, _ := os.ReadFile(name); bytes.Contains(b, []byte(text)) {
			return true
		}
	}
	return false
}
