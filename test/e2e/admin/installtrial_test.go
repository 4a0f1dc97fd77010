// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"bytes"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/internal/image/cpio"
	"tandem/internal/image/debian"
	"tandem/test/lab"
)

// installTime bounds one stage of the installation; it is no measure of anything.
const installTime = 3 * time.Hour

// Debian's installer boots from an ISO image under UEFI, and installs a system with LUKS on software RAID
// onto the empty disks of a protected VM. The primary is killed while the base system is unpacked. The
// installation finishes, and the system boots from its disks.
func TestInstallTrial(t *testing.T) {
	l := newInstallation(t)
	serveMirror(l.Lab, "10.99.0.1:8080")
	l.install(installerISO(l.Lab), "debootstrap: Unpacking", "Menu item 'finish-install' selected")
}

// The same with a live disc, whose script copies the system on the disc. The primary is killed while the
// guest reads the disc. The disc is still in the drive when the installed system boots.
func TestLiveInstallTrial(t *testing.T) {
	l := newInstallation(t)
	live, iso := filepath.Join(l.files, "live"), l.Path("live.iso")
	script := lab.WriteTree(t, map[string][]byte{"install": lab.FileContent(t, "testdata/live-install.sh")})
	lab.MakeBootableISO(t, iso, lab.FileContent(t, live+"/vmlinuz"), lab.FileContent(t, live+"/initrd.img"), "root=/dev/sr0 console=ttyS0 quiet init=/bin/sh -- /install", live, script)
	l.install(iso, "copied 8000 records", "install: finished")
}

// installation is a cluster for an installation.
type installation struct {
	*lab.Lab
	files string // the directory for screenshots, which has the live system too
	began time.Time
}

func newInstallation(t *testing.T) installation {
	tier.Trial(t)
	files := tier.Input(t, "TANDEM_INSTALL_TRIAL")
	l := lab.New(t, "n1", "n2", "n3")
	t.Log("the cluster is in", l.Dir)
	l.Start(lab.World, "switch", "--listen", "10.99.0.1:7077", "--lease", "trial=10.77.0.2")
	l.FormCluster("n1", "n2", "n3")
	return installation{l, files, time.Now()}
}

// install runs the installer on a disc, kills the primary when the guest has printed middle, and logs in to
// the new system after the guest has printed end.
func (l installation) install(iso, middle, end string) {
	l.Ask("n1", "create", "trial", "--firmware", l.FirmwareFor(image.UEFI), "--cdrom", iso, "--memory", "1G", "--ft", "--timeout", "5s", "--max-lag", "2s",
		"--disk", "replicated,size=3G", "--disk", "replicated,size=3G", "--drives", "0", "--network", "switch:10.99.0.1:7077", "--start")
	l.await(middle)
	first := l.ProtectedOn("n1", "trial")
	if err := syscall.Kill(l.PID(first, "trial"), syscall.SIGKILL); err != nil {
		l.T.Fatal(err)
	}
	if l.ConsolesHave("trial", end) {
		l.T.Fatal("the installation had finished before the primary was killed")
	}
	l.Until("a failover", installTime, func() bool { p := l.VM("n1", "trial").Primary; return p != nil && p.Node != first })
	l.T.Logf("killed the primary on %s; the VM is protected again on %s", first, l.ProtectedOn("n1", "trial"))
	l.screenshot("after-failover.png")
	l.await(end)

	l.await("Please unlock disk")
	c := l.Console("n1", "trial")
	for _, step := range [][2]string{{"open sesame", "trial login:"}, {"root", "Password:"}, {"trial", "root@trial"}} {
		c.TypeLine(step[0])
		l.await(step[1])
	}
	c.Ask("echo layers=$(lsblk -rsno TYPE $(findmnt -no SOURCE /) | grep -e crypt -e raid) efi=$(cat /sys/firmware/efi/fw_platform_size) mirrors=$(grep -c UU /proc/mdstat)",
		"layers=crypt raid1 efi=64 mirrors=2")
	c.Ask(`{ printf '\ec'; head -n 1 /etc/os-release; efibootmgr | grep -e Current -e debian | cut -f 1; echo; lsblk; } >/dev/tty1; echo shown=$((40+2))`, "shown=42")
	l.screenshot("installed.png")
	l.ProtectedOn("n1", "trial")
	if events := l.Ask("n1", "events", "trial"); strings.Contains(events, "diverged") || !strings.Contains(events, "is the VM now") {
		l.T.Errorf("the events show a divergence, or no failover:\n%s", events)
	}
}

// await waits until the guest has printed a text, or its installer has given up.
func (l installation) await(text string) {
	l.T.Helper()
	l.Until(text, installTime, func() bool {
		switch {
		case l.ConsolesHave("trial", "net-retriever: error"):
			l.Fatalf("the installer has refused the files of the Debian mirror: name another one with %s", debian.MirrorVar)
		case l.ConsolesHave("trial", "\ninstall: error"):
			l.Fatalf("the script on the live disc has failed")
		}
		return l.ConsolesHave("trial", text)
	})
	l.T.Logf("%v: %s", time.Since(l.began).Round(time.Second), text)
}

func (l installation) screenshot(name string) {
	l.Ask("n1", "screenshot", "trial", "--output", filepath.Join(l.files, l.T.Name()+"-"+name))
}

// installerISO makes an image of Debian's network installer, with the answers of testdata/preseed.cfg.
func installerISO(l *lab.Lab) string {
	const dir = "usr/lib/debian-installer/images/13/amd64/text/debian-installer/amd64/"
	files := lab.DebianFiles(l.T, []string{"debian-installer-13-netboot-amd64"}, dir+"linux", dir+"initrd.gz")
	initrd := bytes.NewBuffer(files["initrd.gz"])
	initrd.Write(make([]byte, -initrd.Len()&3)) // the kernel wants the next archive aligned
	if err := cpio.Write(initrd, []cpio.File{{Name: "preseed.cfg", Mode: cpio.Regular | 0o644, Data: lab.FileContent(l.T, "testdata/preseed.cfg")}}); err != nil {
		l.T.Fatal(err)
	}
	iso := l.Path("debian.iso")
	lab.MakeBootableISO(l.T, iso, files["linux"], initrd.Bytes(), "priority=critical")
	return iso
}

// serveMirror offers the host's Debian mirror at an address in the lab, which has no route out.
func serveMirror(l *lab.Lab, address string) {
	l.T.Helper()
	uri, err := debian.Reach(l.T.Context(), "", "trixie")
	if err != nil {
		l.T.Fatal(err)
	}
	mirror, err := url.Parse(uri)
	var ln net.Listener
	if err == nil {
		err = l.Inside(lab.World, func() (err error) { ln, err = net.Listen("tcp", address); return err })
	}
	if err != nil {
		l.T.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(mirror) }}
	s := &http.Server{Handler: http.StripPrefix("/debian", proxy), ReadHeaderTimeout: lab.Patience}
	go func() { _ = s.Serve(ln) }() // until it is closed
	l.T.Cleanup(func() { s.Close() })
}
