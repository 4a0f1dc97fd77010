// SPDX-License-Identifier: Apache-2.0

package image

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"tandem/image/boot"
	"tandem/image/cpio"
	"tandem/image/deb"
)

// A machine that ran elsewhere may lack what it needs under tandem. The import finds such problems
// on its disk. With --fix it appends an archive to the initrd, which Linux unpacks over the original
// files. The disk stays as it is.

// Lack is something that a machine needs and has not got.
type Lack struct {
	What    string
	Fixable bool   // --fix supplies it
	Do      string // what the user can do in the guest instead
}

func (l Lack) String() string {
	if l.Fixable {
		return fmt.Sprintf("%s: import it with --fix, or %s", l.What, l.Do)
	}
	return fmt.Sprintf("%s: %s", l.What, l.Do)
}

// fitting is a machine's start as it is made fit.
type fitting struct {
	*boot.Entry
	version string // of its kernel
	initrd  map[string]bool
	lacks   []Lack
	files   []cpio.File
	modules int
}

// fit returns what a boot entry lacks. If fix is set, it first supplies what it can.
func fit(e *boot.Entry, fix bool) []Lack {
	if e.Root == nil || len(e.Initrd) == 0 {
		return nil
	}
	names, err := boot.InitrdFiles(e.Initrd)
	if err != nil { // it may have everything
		return []Lack{{What: fmt.Sprintf("its initrd can't be inspected (%v)", err), Do: "if the guest does not find its disk, " + addDrivers(firstDrivers)}}
	}
	f := &fitting{Entry: e, version: bzImageVersion(e.Kernel), initrd: names}
	f.drivers()
	f.console()
	f.network()
	if fix && len(f.files) > 0 {
		f.append()
		f.lacks = slices.DeleteFunc(f.lacks, func(l Lack) bool { return l.Fixable })
	}
	return f.lacks
}

// firstDrivers are those without which the root can't be mounted.
var firstDrivers = []string{"virtio_pci", "virtio_blk"}

func (f *fitting) drivers() {
	var missing []string
	for _, name := range firstDrivers {
		if !f.has(name) {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return
	}
	fixable := true
	for _, name := range missing {
		fixable = f.addModule(name) && fixable
	}
	f.lacks = append(f.lacks, Lack{
		What: "its initrd has no driver for tandem's virtio disk (" + strings.Join(missing, ", ") + ")", Fixable: fixable,
		Do: addDrivers(missing),
	})
}

func addDrivers(names []string) string {
	list := strings.Join(names, " ")
	return fmt.Sprintf("add %s to its initrd before exporting the machine: list them in /etc/initramfs-tools/modules and run update-initramfs -u, or run dracut --force --add-drivers '%s'", list, list)
}

// has reports whether the kernel or its initrd has a driver.
func (f *fitting) has(module string) bool {
	for name := range f.initrd {
		if strings.Contains(name, ".ko") && moduleName(name) == module {
			return true
		}
	}
	builtin, err := f.Root.ReadFile(f.moduleDir()+"/modules.builtin", maxList)
	for line := range strings.Lines(string(builtin)) {
		if moduleName(strings.TrimSpace(line)) == module {
			return true
		}
	}
	return err != nil // nobody knows
}

// maxList bounds lists of modules and configurations, in bytes.
const maxList = 4 << 20

func (f *fitting) moduleDir() string { return "/lib/modules/" + f.version }

// insmods are programs that load a module if they are called insmod.
var insmods = []string{"usr/bin/kmod", "bin/kmod", "usr/bin/busybox", "bin/busybox", "usr/sbin/insmod", "sbin/insmod"}

// insmod is the one that the initrd has, empty for none.
func (f *fitting) insmod() string {
	for _, name := range insmods {
		if f.initrd[name] {
			return "/" + name
		}
	}
	return ""
}

// addModule takes a module and what it needs from the disk, in the order to load them.
func (f *fitting) addModule(module string) bool {
	if f.insmod() == "" {
		return false
	}
	list, _ := f.Root.ReadFile(f.moduleDir()+"/modules.dep", maxList)
	for line := range strings.Lines(string(list)) {
		file, needs, _ := strings.Cut(strings.TrimSpace(line), ":")
		if moduleName(file) != module {
			continue
		}
		order := append([]string{file}, strings.Fields(needs)...)
		slices.Reverse(order)
		for _, file := range order {
			if !f.addFile(file) {
				return false
			}
		}
		return true
	}
	return false
}

func (f *fitting) addFile(file string) bool {
	name := moduleName(file) + ".ko"
	if slices.ContainsFunc(f.files, func(c cpio.File) bool { return strings.HasSuffix(c.Name, "-"+name) }) {
		return true
	}
	packed, err := f.Root.ReadFile(path.Join(f.moduleDir(), file), maxModule)
	if err != nil {
		return false
	}
	r, err := deb.Decompress(file, bytes.NewReader(packed))
	if err != nil {
		return false
	}
	defer r.Close()
	b, err := readAll(r, maxModule)
	if err != nil {
		return false
	}
	f.modules++
	f.files = append(f.files, cpio.File{Name: fmt.Sprintf("tandem/%02d-%s", f.modules, name), Mode: cpio.Regular | 0o644, Data: b})
	return true
}

// console sees that somebody answers on the serial port. systemd starts a login where the kernel
// has its console.
func (f *fitting) console() {
	table, err := f.Root.ReadFile("/etc/inittab", maxList)
	if err != nil || f.Root.Exists("/lib/systemd/systemd") || f.Root.Exists("/usr/lib/systemd/systemd") {
		return
	}
	if !regexp.MustCompile(`(?m)^[^#\n]*\bttyS0\b`).Match(table) {
		f.lacks = append(f.lacks, Lack{What: "it has no login on the serial port, which is its console under tandem",
			Do: "add the line ttyS0::respawn:/sbin/getty -L 115200 ttyS0 vt100 to /etc/inittab"})
	}
}

// linkFile names the network device for systemd's udev, in the initrd and so for good.
const linkFile = "etc/systemd/network/10-tandem.link"

// network sees that the machine's first network device will have the name that it is configured by.
func (f *fitting) network() {
	names := f.interfaces()
	here := []string{"enp0s2", "enp0s4"} // behind one disk, and with the drives of a cluster's VM
	if strings.Contains(" "+f.Args+" ", " net.ifnames=0 ") {
		here = []string{"eth0"}
	}
	if len(names) == 0 || slices.ContainsFunc(names, func(n string) bool { return matches(n, here) }) {
		return
	}
	name := names[0]
	fixable := f.has("virtio_net") || f.addModule("virtio_net")
	if fixable {
		f.files = append(f.files, cpio.File{Name: linkFile, Mode: cpio.Regular | 0o644, Data: fmt.Appendf(nil, "[Match]\nDriver=virtio_net\n\n[Link]\nName=%s\n", name)})
	}
	f.lacks = append(f.lacks, Lack{What: fmt.Sprintf("its network is configured for %s, which has another name under tandem (%s)", name, here[0]), Fixable: fixable,
		Do: "change the name in its network configuration"})
}

// matches reports whether a pattern is that of all names.
func matches(pattern string, names []string) bool {
	return !slices.ContainsFunc(names, func(n string) bool { ok, _ := path.Match(pattern, n); return !ok })
}

// networkFiles are the places of network configurations, and how each names a device.
var networkFiles = []struct {
	dir, suffix string
	name        *regexp.Regexp
}{
	{"/etc/network", "interfaces", regexp.MustCompile(`(?m)^\s*iface\s+(\S+)\s+inet`)},
	{"/etc/network/interfaces.d", "", regexp.MustCompile(`(?m)^\s*iface\s+(\S+)\s+inet`)},
	{"/etc/systemd/network", ".network", regexp.MustCompile(`(?m)^\s*Name=(\S+)`)},
	{"/etc/NetworkManager/system-connections", ".nmconnection", regexp.MustCompile(`(?m)^\s*interface-name=(\S+)`)},
	{"/etc/sysconfig/network-scripts", "", regexp.MustCompile(`(?m)^\s*DEVICE="?([^"\s]+)`)},
}

// device is what a network device can be called (Linux: 15 bytes), or a pattern of such.
var device = regexp.MustCompile(`^[A-Za-z0-9_.*?-]{1,15}$`)

// interfaces are the devices that the machine's network is configured by.
func (f *fitting) interfaces() (names []string) {
	for _, place := range networkFiles {
		for _, text := range f.configs(place.dir, place.suffix) {
			for _, m := range place.name.FindAllSubmatch(text, -1) {
				names = append(names, string(m[1]))
			}
		}
	}
	for _, text := range f.configs("/etc/netplan", ".yaml") {
		var plan struct {
			Network struct {
				Ethernets map[string]struct{ Match yaml.Node }
			}
		}
		if yaml.Unmarshal(text, &plan) != nil {
			continue
		}
		for name, e := range plan.Network.Ethernets {
			if e.Match.IsZero() { // or it is found by something else
				names = append(names, name)
			}
		}
	}
	names = slices.DeleteFunc(names, func(n string) bool { return n == "lo" || !device.MatchString(n) })
	slices.Sort(names)
	return slices.Compact(names)
}

// maxConfigs bounds the files of a folder that are read.
const maxConfigs = 100

func (f *fitting) configs(dir, suffix string) (texts [][]byte) {
	list, _ := f.Root.ReadDir(dir)
	for _, name := range list[:min(len(list), maxConfigs)] {
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		if text, err := f.Root.ReadFile(path.Join(dir, name), maxList); err == nil {
			texts = append(texts, text)
		}
	}
	return texts
}

// firstInit loads the modules and goes on with the machine's own.
const firstInit = `#!/bin/sh
for m in /tandem/*.ko; do
	/tandem/insmod "$m"
done
exec /init "$@"
`

// append puts the files behind the initrd.
func (f *fitting) append() {
	dirs := []cpio.File{{Name: "tandem", Mode: cpio.Dir | 0o755}}
	for _, d := range []string{"etc", "etc/systemd", "etc/systemd/network"} {
		if !f.initrd[d] {
			dirs = append(dirs, cpio.File{Name: d, Mode: cpio.Dir | 0o755})
		}
	}
	if f.modules > 0 {
		f.files = append(f.files,
			cpio.File{Name: "tandem/init", Mode: cpio.Regular | 0o755, Data: []byte(firstInit)},
			cpio.File{Name: "tandem/insmod", Mode: cpio.Link | 0o777, Data: []byte(f.insmod())})
		f.Args += " rdinit=/tandem/init"
	}
	var b bytes.Buffer
	b.Write(f.Initrd)
	b.Write(make([]byte, -b.Len()&3))
	_ = cpio.Write(&b, append(dirs, f.files...))
	f.Initrd = b.Bytes()
}
