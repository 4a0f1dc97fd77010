// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"tandem/image"
	"tandem/node"
)

// bringXML describes a machine with two disks and two network cards.
const bringXML = `<domain type='kvm'>
  <uuid>4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4</uuid> <memory unit='MiB'>384</memory> <vcpu>2</vcpu>
  <devices>
    <disk><driver type='qcow2'/><source file='/var/lib/libvirt/images/db.qcow2'/><target dev='vda'/></disk>
    <disk><driver type='raw'/><source dev='/dev/vg0/data'/><target dev='vdb'/></disk>
    <interface><mac address='52:54:00:6b:3c:58'/></interface>
    <interface><mac address='52:54:00:6b:3c:59'/></interface>
  </devices>
</domain>`

// A machine of libvirt with GRUB's configuration comes into a cluster by the words of docs/bring.md, but
// for addresses, and is protected with its data and its hardware. Then it chooses another start and reboots: it gets
// that, and is protected again. So it is when it goes back to a snapshot.
func TestBring(t *testing.T) {
	img, dir := guestFor(t, image.AMD64), t.TempDir()
	grub := "menuentry one {\n linux /boot/vmlinuz root=/dev/sda rw start=one\n initrd /boot/initrd\n}\n"
	files := "mkdir /boot/grub\nwrite " + dir + "/grub.cfg /boot/grub/grub.cfg\nwrite " + img + "/kernel /boot/vmlinuz\nwrite " + img + "/initrd /boot/initrd\n"
	for name, text := range map[string]string{"grub.cfg": grub, "files": files} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "debugfs", "-w", "-f", dir+"/files", img+"/disk.raw")

	l := newLab(t, "a", "b", "c")
	run(t, "qemu-img", "convert", "-O", "qcow2", img+"/disk.raw", l.path("db.qcow2"))
	for name, text := range map[string]string{"db.xml": bringXML, "data.raw": strings.Repeat("orders.\n", 1<<17)} {
		if err := os.WriteFile(l.path(name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("TANDEM_IMAGES", l.path("images"))
	if err := os.Symlink(binary(t), l.path("tandem")); err != nil {
		t.Fatal(err)
	}
	l.start(labWorld, "switch", "--listen", "10.99.0.1:7077")
	for _, h := range []string{"a", "b", "c"} {
		l.node(h)
		l.until("the daemon of "+h, time.Minute, func() bool { _, err := os.Stat(l.path(h, "run", node.Socket)); return err == nil })
	}
	token := strings.TrimSpace(l.ask("a", "cluster", "init", "--name", "a", "--address", "10.99.0.11"))
	l.ask("b", "cluster", "join", token, "--name", "b", "--address", "10.99.0.12")
	l.ask("c", "cluster", "join", token, "--name", "c", "--address", "10.99.0.13")

	here := strings.NewReplacer("tap:db0,bridge=br0", "switch:10.99.0.1:7077", "tap:db1,bridge=br0", "switch:10.99.0.1:7077",
		"--ft ", "--ft --timeout 1s --host b ") // b fetches the disks from a
	for _, s := range commandsOf(t, "../docs/bring.md") {
		if !strings.HasPrefix(s.line, "tandem ") { // systemd's
			continue
		}
		if strings.HasPrefix(s.line, "tandem ft status") {
			l.until("protected", bootTime, func() bool { return l.vm("a", "db").Protected })
		}
		host := strings.Replace(s.host, "each", "a", 1) // they have one folder of images
		cmd := exec.Command("sh", "-c", here.Replace(s.line))
		cmd.Dir = l.dir
		cmd.Env = append(os.Environ(), "TANDEM_RUN="+l.path(host, "run"), "PATH="+l.dir+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			l.fatalf("%s: %v: %s", s.line, err, out)
		}
	}

	host := l.vm("a", "db").Primary.Node
	c := l.console(host, "db")
	c.ask("grep -o start=... /proc/cmdline", "start=one") // what is typed first may be lost
	c.ask("echo $(tail -c 8 /dev/vdb) $(nproc) $(cat /sys/class/net/eth?/address)", "orders. 2 52:54:00:6b:3c:58 52:54:00:6b:3c:59")
	if s := l.vm("a", "db").Spec; s.Memory != 384<<20 || s.UUID != "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4" {
		t.Errorf("the VM has %d bytes of memory and the UUID %q", s.Memory, s.UUID)
	}
	c.ask("sed -i s/=one/=two/ /boot/grub/grub.cfg; sync; grep -o start=.wo /boot/grub/grub.cfg", "start=two")
	c.typeLine("reboot")
	l.until("the other start", bootTime, func() bool {
		out, _, _ := l.try("a", "events", "db")
		return strings.Contains(out, "the VM was reset and boots Linux")
	})
	l.until("protected again", bootTime, func() bool { return l.vm("a", "db").Protected })
	c.expect(ready)
	c.ask("grep -o start=... /proc/cmdline", "start=two")

	// It goes back to a snapshot, with what was running.
	c.ask("X=kept; echo X is $X", "X is kept")
	var snapshot struct{ Name string }
	if err := json.Unmarshal([]byte(l.ask("a", "snapshot", "create", "db", "--format", "json")), &snapshot); err != nil {
		l.fatalf("%v", err)
	}
	c.ask("X=lost; touch /later; sync; echo X is $X", "X is lost")
	l.ask("a", "snapshot", "restore", "db", snapshot.Name, "--yes", "--resume")
	l.until("protected from the snapshot on", bootTime, func() bool { return l.vm("a", "db").Protected })
	c = l.console(l.vm("a", "db").Primary.Node, "db")
	c.ask("ls /later; echo; echo X is $X", "X is kept")
}

// commandsOf are those of a page, by host.
func commandsOf(t *testing.T, page string) (list []step) {
	t.Helper()
	b, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	b = bytes.ReplaceAll(b, []byte("\\\n"), nil)
	for _, m := range regexp.MustCompile(`(?m)^    (a|b|c|each)# (.*)$`).FindAllSubmatch(b, -1) {
		list = append(list, step{string(m[1]), string(m[2])})
	}
	return list
}
