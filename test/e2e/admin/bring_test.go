// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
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

// A machine of libvirt with GRUB's configuration comes into a cluster by the words of docs/guests/import.md, but
// for addresses, and is protected with its data and its hardware. Then it chooses another start and reboots: it gets
// that, and is protected again. So it is when it goes back to a snapshot.
func TestBring(t *testing.T) {
	tier.Long(t)
	img, dir := lab.GuestFor(t, image.AMD64), t.TempDir()
	grub := "menuentry one {\n linux /boot/vmlinuz root=/dev/sda rw start=one\n initrd /boot/initrd\n}\n"
	files := "mkdir /boot/grub\nwrite " + dir + "/grub.cfg /boot/grub/grub.cfg\nwrite " + img + "/kernel /boot/vmlinuz\nwrite " + img + "/initrd /boot/initrd\n"
	for name, text := range map[string]string{"grub.cfg": grub, "files": files} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	lab.Run(t, "debugfs", "-w", "-f", dir+"/files", img+"/disk.raw")

	l := lab.New(t, "a", "b", "c")
	lab.Run(t, "qemu-img", "convert", "-O", "qcow2", img+"/disk.raw", l.Path("db.qcow2"))
	for name, text := range map[string]string{"db.xml": bringXML, "data.raw": strings.Repeat("orders.\n", 1<<17)} {
		if err := os.WriteFile(l.Path(name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	l.Start(lab.World, "switch", "--listen", "10.99.0.1:7077")
	followBring(l, "tap:db0,bridge=br0", "switch:10.99.0.1:7077", "tap:db1,bridge=br0", "switch:10.99.0.1:7077",
		"--ft ", "--ft --timeout 1s --host b ") // b fetches the disks from a

	host := l.VM("a", "db").Primary.Node
	c := l.Console(host, "db")
	c.Ask("grep -o start=... /proc/cmdline", "start=one") // what is typed first may be lost
	c.Ask("echo $(tail -c 8 /dev/vdb) $(nproc) $(cat /sys/class/net/eth?/address)", "orders. 2 52:54:00:6b:3c:58 52:54:00:6b:3c:59")
	if s := l.VM("a", "db").Spec; s.Memory != 384<<20 || s.UUID != "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4" {
		t.Errorf("the VM has %d bytes of memory and the UUID %q", s.Memory, s.UUID)
	}
	c.Ask("sed -i s/=one/=two/ /boot/grub/grub.cfg; sync; grep -o start=.wo /boot/grub/grub.cfg", "start=two")
	c.TypeLine("reboot")
	l.Until("the other start", lab.BootTime, func() bool {
		out, _, _ := l.Try("a", "events", "db")
		return strings.Contains(out, "the VM was reset and boots Linux")
	})
	l.Until("protected again", lab.BootTime, func() bool { return l.VM("a", "db").Protected })
	c.Expect(lab.Ready)
	c.Ask("grep -o start=... /proc/cmdline", "start=two")

	// It goes back to a snapshot, with what was running.
	c.Ask("X=kept; echo X is $X", "X is kept")
	var snapshot struct{ Name string }
	if err := json.Unmarshal([]byte(l.Ask("a", "snapshot", "create", "db", "--format", "json")), &snapshot); err != nil {
		l.Fatalf("%v", err)
	}
	c.Ask("X=lost; touch /later; sync; echo X is $X", "X is lost")
	l.Ask("a", "snapshot", "restore", "db", snapshot.Name, "--yes", "--resume")
	l.Until("protected from the snapshot on", lab.BootTime, func() bool { return l.VM("a", "db").Protected })
	c = l.Console(l.VM("a", "db").Primary.Node, "db")
	c.Ask("ls /later; echo; echo X is $X", "X is kept")
}

// followBring forms a cluster of a, b and c, and runs the commands of docs/guests/import.md with some words replaced. It
// returns what they printed.
func followBring(l *lab.Lab, oldNew ...string) (printed string) {
	l.T.Helper()
	l.T.Setenv("TANDEM_IMAGES", l.Path("images"))
	if err := os.Symlink(lab.Binary(l.T), l.Path("tandem")); err != nil {
		l.T.Fatal(err)
	}
	l.FormCluster("a", "b", "c")
	for _, s := range commandsOf(l.T, "../../../docs/guests/import.md") {
		if strings.HasPrefix(s.line, "tandem ft status") { // a busy host may need longer than the page waits
			l.Until("protected", lab.BootTime, func() bool { return l.VM("a", "db").Protected })
		}
		cmd := exec.Command("sh", "-c", strings.NewReplacer(oldNew...).Replace(s.line))
		cmd.Dir = l.Dir
		cmd.Env = append(os.Environ(), "TANDEM_RUN="+l.Path(s.host, "run"), "PATH="+l.Dir+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if err != nil {
			l.Fatalf("%s: %v: %s", s.line, err, out)
		}
		printed += string(out)
	}
	return printed
}

// bringOVF is the same machine as VMware exports it: without MAC addresses, and with the UUID in its own byte order.
const bringOVF = `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData"
    xmlns:vssd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_VirtualSystemSettingData" xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References><File ovf:id="file1" ovf:href="db-1.vmdk"/><File ovf:id="file2" ovf:href="db-2.vmdk"/></References>
  <DiskSection><Disk ovf:diskId="vmdisk1" ovf:fileRef="file1"/><Disk ovf:diskId="vmdisk2" ovf:fileRef="file2"/></DiskSection>
  <VirtualSystem ovf:id="db"><VirtualHardwareSection>
    <System><vssd:VirtualSystemType>vmx-19</vssd:VirtualSystemType></System>
    <Item><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>2</rasd:VirtualQuantity></Item>
    <Item><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>384</rasd:VirtualQuantity></Item>
    <Item><rasd:AddressOnParent>0</rasd:AddressOnParent><rasd:HostResource>ovf:/disk/vmdisk1</rasd:HostResource><rasd:ResourceType>17</rasd:ResourceType></Item>
    <Item><rasd:AddressOnParent>1</rasd:AddressOnParent><rasd:HostResource>ovf:/disk/vmdisk2</rasd:HostResource><rasd:ResourceType>17</rasd:ResourceType></Item>
    <Item><rasd:Connection>Outside</rasd:Connection><rasd:ResourceType>10</rasd:ResourceType></Item>
    <Item><rasd:Connection>Inside</rasd:Connection><rasd:ResourceType>10</rasd:ResourceType></Item>
    <vmw:Config ovf:required="false" vmw:key="uuid" vmw:value="521c9e4f-0d7b-6e4a-9c31-d2a85e07b6f4"/>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>`

// A real Debian server with systemd, LVM on two disks, and two cards that it finds by their MAC addresses comes from
// libvirt, and from VMware, by the commands of docs/guests/import.md. It is protected, and answers at its old addresses
// with its data. Its initrd has no virtio drivers, and its fstab names /dev/sda1.
func TestBringServer(t *testing.T) {
	tier.Trial(t)
	tree := tier.Input(t, "TANDEM_SERVER")
	disks := t.TempDir()
	lab.Run(t, "sh", "testdata/server-disks.sh", tree, disks)
	for _, from := range []struct{ file, description, text, export string }{
		{"db.xml", "db.xml", bringXML, "qemu-img convert -O qcow2 $1/db.raw db.qcow2; cp $1/data.raw ."},
		{"db.ova", "db.ovf", bringOVF, `vmdk() { qemu-img convert -O vmdk -o subformat=streamOptimized "$@"; }
			vmdk $1/db.raw db-1.vmdk; vmdk $1/data.raw db-2.vmdk; sha256sum --tag db.ovf db-?.vmdk >db.mf
			tar --remove-files -cf db.ova db.ovf db.mf db-?.vmdk`},
	} {
		t.Run(from.file, func(t *testing.T) {
			l := lab.New(t, "a", "b", "c")
			if err := os.WriteFile(l.Path(from.description), []byte(from.text), 0o644); err != nil {
				t.Fatal(err)
			}
			lab.Run(t, "sh", "-ec", "cd $2; "+from.export, "sh", disks, l.Dir)
			l.AllowTaps()
			for i, h := range []string{"a", "b", "c"} {
				l.AddBridge(h, fmt.Sprint("10.99.0.", 11+i))
			}
			printed := followBring(l, "db.xml", from.file, ",vlan=20", "", "--ft ", "--ft --timeout 5s ")
			if t.Log(printed); strings.Contains(printed, "may not run") || strings.Contains(printed, "not checked") {
				t.Error("the import has left something open")
			}
			for _, network := range []string{"192.0.2.", "198.51.100."} {
				l.IP("-n", l.NS(lab.World), "addr", "add", network+"1/24", "dev", "br0")
				checkServer(l, network+"10:7000")
			}
			l.Until("protected", lab.BootTime, func() bool { return l.VM("a", "db").Protected })
		})
	}
}

// checkServer asks the server of testdata/server-disks.sh how it is.
func checkServer(l *lab.Lab, address string) {
	l.T.Helper()
	var c net.Conn
	l.Until("an answer at "+address, lab.BootTime, func() bool { c, _ = l.Dial(address); return c != nil })
	defer func() { _ = c.Close() }()
	_ = c.SetDeadline(time.Now().Add(lab.BootTime))
	state, err := io.ReadAll(c)
	for _, want := range []string{"the orders of ten years\n4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4\n2\n", "\nrunning\n",
		"wan0 .*52:54:00:6b:3c:58", "wan0 .*192.0.2.10/24", "lan0 .*52:54:00:6b:3c:59", "lan0 .*198.51.100.10/24"} {
		if !regexp.MustCompile(want).Match(state) {
			l.T.Errorf("%s does not answer %q (%v):\n%s", address, want, err, state)
		}
	}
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
