// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/cpio"
)

// A machine that ran elsewhere may lack what it needs under tandem. The import finds such problems
// on its disk. With --fix it appends an archive to the initrd, which Linux unpacks over the original
// files. The disk stays as it is.

// Lack is something that a machine needs and has not got, or a check for that which could not be made.
type Lack struct {
	What      string
	Fixable   bool   // --fix supplies it
	Unchecked bool   // What says which check could not be made, and why
	Do        string // what the user can do in the guest instead
}

func (l Lack) String() string {
	const warning = "the guest may not run under tandem as it is"
	switch {
	case l.Unchecked:
		return fmt.Sprintf("not checked: %s; %s", l.What, l.Do)
	case l.Fixable:
		return fmt.Sprintf("%s: %s: import it with --fix, or %s", warning, l.What, l.Do)
	}
	return fmt.Sprintf("%s: %s: %s", warning, l.What, l.Do)
}

// fitting is a machine's start as it is made fit.
type fitting struct {
	*boot.Entry // without a kernel if that is not known

	firmware bool // the machine boots through firmware, so nothing can be added to its initrd or command line
	disks    int  // how many the machine has; 0 if that is not known
	hardware image.Hardware
	oldFixes bool // leave the names of disks and LVM alone, as earlier releases did

	version string // of its kernel
	initrd  map[string]bool
	builtin map[string]bool // modules that are part of its kernel; nil if they are not known
	lacks   []Lack

	// What the fixes add.
	files   []cpio.File
	words   []string // of the command line
	carried []string // files of the initrd's /tandem/run, by their path below /run
	modules int
}

// check finds what the machine lacks, and prepares the fixes.
func (f *fitting) check() *fitting {
	f.drivers()
	if f.Root == nil {
		f.unchecked("the names of its disks and network cards", "its root file system is encrypted or cannot be read",
			"/etc/fstab must name disks by UUID, and the network configuration must match cards by MAC address")
		return f
	}
	f.console()
	f.network()
	if !f.oldFixes {
		f.diskNames()
		f.lvm()
	}
	return f
}

// lack notes a problem.
func (f *fitting) lack(what string, fixable bool, do string) {
	f.lacks = append(f.lacks, Lack{What: what, Fixable: fixable && !f.firmware, Do: do})
}

func (f *fitting) unchecked(what, why, do string) {
	f.lacks = append(f.lacks, Lack{What: what + ", because " + why, Unchecked: true, Do: do})
}

// maxList bounds lists of modules and configurations, in bytes.
const maxList = 4 << 20

// console sees that somebody answers on the serial port. systemd starts a login where the kernel
// has its console.
func (f *fitting) console() {
	table, err := f.Root.ReadFile("/etc/inittab", maxList)
	if err != nil || f.firmware || f.hasSystemd() { // with firmware it has a screen
		return
	}
	if !regexp.MustCompile(`(?m)^[^#\n]*\bttyS0\b`).Match(table) {
		f.lack("it has no login on the serial port, which is its console under tandem", false,
			"add the line ttyS0::respawn:/sbin/getty -L 115200 ttyS0 vt100 to /etc/inittab")
	}
}

func (f *fitting) hasSystemd() bool {
	return f.Root.Exists("/lib/systemd/systemd") || f.Root.Exists("/usr/lib/systemd/systemd")
}

// hasUdev reports whether the initrd follows udev's rules and link files.
func (f *fitting) hasUdev() bool {
	return slices.ContainsFunc([]string{"usr/bin", "usr/sbin", "bin", "sbin"}, func(dir string) bool { return f.initrd[dir+"/udevadm"] })
}

// maxConfigs bounds the files of a directory that are read.
const maxConfigs = 100

// configNames lists the files of a directory whose names end in a suffix.
func (f *fitting) configNames(dir, suffix string) []string {
	list, _ := f.Root.ReadDir(dir)
	return slices.DeleteFunc(list[:min(len(list), maxConfigs)], func(name string) bool { return !strings.HasSuffix(name, suffix) })
}

func (f *fitting) configs(dir, suffix string) (texts [][]byte) {
	for _, name := range f.configNames(dir, suffix) {
		if text, err := f.Root.ReadFile(path.Join(dir, name), maxList); err == nil {
			texts = append(texts, text)
		}
	}
	return texts
}

// add puts a file into the initrd.
func (f *fitting) add(name, text string) {
	f.files = append(f.files, cpio.File{Name: name, Mode: cpio.Regular | 0o644, Data: []byte(text)})
}

// carry puts a file below /run of the booted system. Every initrd hands its /run over, but mounts it only after it
// has been unpacked. So a rule of its udev copies the files there when the first disk appears.
func (f *fitting) carry(name, text string) {
	f.carried = append(f.carried, name)
	f.add("tandem/run/"+name, text)
}

func (f *fitting) addCarrier() {
	script := "export PATH=/usr/sbin:/usr/bin:/sbin:/bin\n"
	for _, name := range f.carried {
		script += fmt.Sprintf("mkdir -p /run/%s && cat /tandem/run/%s >/run/%[2]s\n", path.Dir(name), name)
	}
	f.add("tandem/carry", script)
	f.add("etc/udev/rules.d/00-tandem.rules", fmt.Sprintf(`KERNEL==%q, RUN+="/bin/sh /tandem/carry"`+"\n", diskName(f.hardware, 0, "")))
	f.words = append(f.words, diskFixesWord)
}

// firstInit loads the modules and goes on with the machine's own.
const firstInit = `#!/bin/sh
for m in /tandem/*.ko; do
	/tandem/insmod "$m"
done
exec /init "$@"
`

// fix changes the entry so that it has what can be supplied, and keeps the other lacks.
func (f *fitting) fix() {
	if f.modules > 0 {
		f.files = append(f.files,
			cpio.File{Name: "tandem/init", Mode: cpio.Regular | 0o755, Data: []byte(firstInit)},
			cpio.File{Name: "tandem/insmod", Mode: cpio.Link | 0o777, Data: []byte(f.insmod())})
		f.words = append(f.words, "rdinit=/tandem/init")
	}
	if len(f.carried) > 0 {
		f.addCarrier()
	}
	f.Args = strings.Join(append([]string{f.Args}, f.words...), " ")
	if len(f.files) > 0 {
		var b bytes.Buffer
		b.Write(f.Initrd)
		b.Write(make([]byte, -b.Len()&3))
		_ = cpio.Write(&b, append(f.directories(), f.files...))
		f.Initrd = b.Bytes()
	}
	f.lacks = slices.DeleteFunc(f.lacks, func(l Lack) bool { return l.Fixable })
}

// directories are those that the added files need and the initrd has not got, parents first.
func (f *fitting) directories() (dirs []cpio.File) {
	var names []string
	for _, file := range f.files {
		for dir := path.Dir(file.Name); dir != "." && !f.initrd[dir]; dir = path.Dir(dir) {
			names = append(names, dir)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		dirs = append(dirs, cpio.File{Name: name, Mode: cpio.Dir | 0o755})
	}
	return dirs
}
