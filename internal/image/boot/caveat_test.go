// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"strings"
	"testing"
)

// withKernels adds three kernels, whose content is their name, and an initrd.
func withKernels(f files) files {
	return merge(f, files{"/old": "old", "/new": "new", "/other": "other", "/initrd": "I"})
}

func grubDisk(script string, more files) *disk {
	return machine(files{}, withKernels(merge(more, files{"/grub/grub.cfg": script})), files{"/new": "elsewhere"})
}

// entries are files of the Boot Loader Specification for the kernels old and new.
func entries(old, new string) files {
	return files{"/loader/entries/" + old + ".conf": "linux /old\n", "/loader/entries/" + new + ".conf": "linux /new\n"}
}

func systemdDisk(f files) *disk {
	return machine(withKernels(merge(f, files{"/EFI/systemd/systemd-bootx64.efi": "x"})), files{}, files{})
}

// ubuntu has what Ubuntu's cloud images add to GRUB's configuration.
const ubuntu = `load_env
if [ "${initrdfail}" = 1 ]; then set next_entry="${prev_entry}"; fi
if [ "${next_entry}" ]; then set default="${next_entry}"; fi
function initrdfail { if [ -z "${initrdfail}" ]; then set initrdfail=1; fi; save_env initrdfail; }
menuentry Ubuntu {
	if [ "${initrdfail}" = 1 ]; then linux /new; initrd /initrd; else linux /new panic=-1; fi
	initrdfail
}
menuentry older { linux /old; }
`

// Each of these disks once started another kernel than its boot loader does. The reader is sure of all of them.
func TestChoice(t *testing.T) {
	const menu = "menuentry a { linux /new; }\nsubmenu b { menuentry c { linux /other; }; }\n"
	debian := strings.ReplaceAll(sample(t, "debian.cfg"), "3603d92d-e7cb-4629-9111-8c2ef5cd130c", "2027fc67-6253-4373-8f79-d568caab51fe")
	for name, c := range map[string]struct {
		disk *disk
		want string // kernel and initrd
	}{
		"Ubuntu's first try":           {grubDisk(ubuntu, nil), "newI"},
		"Ubuntu after a failed boot":   {grubDisk(ubuntu, files{"/grub/grubenv": "initrdfail=1\nprev_entry=1\n"}), "newI"},
		"rpm: an update of a release":  {grubDisk("blscfg", entries("m-5.14.0-427.el9.x86_64", "m-5.14.0-427.13.1.el9_4.x86_64")), "new"},
		"rpm: version before release":  {grubDisk("blscfg", entries("m-6.9-300.fc40", "m-6.9.1-200.fc40")), "new"},
		"rpm: the rescue entry":        {grubDisk("blscfg", entries("m-0-rescue", "m-4.18.0-80.el8.x86_64")), "new"},
		"a plus in a version":          {systemdDisk(entries("m-6.12.43+deb13-amd64", "m-6.12.43+deb13.1-amd64")), "new"},
		"a counter behind that plus":   {systemdDisk(entries("m-6.12.48+deb13-amd64+0-3", "m-6.12.43+deb13-amd64+2")), "new"},
		"a default with a plus":        {systemdDisk(merge(entries("m-7", "m-6.12.43+deb13-amd64"), files{loaderConf: "default m-6.12.43+deb13-amd64.conf"})), "new"},
		"systemd: digits over letters": {systemdDisk(entries("m-6.1.rc1", "m-6.1.1")), "new"},
		"a root in parentheses":        {grubDisk("set root='(lvm/vg-root)'\nlinux /new", nil), "elsewhere"},
		"search --set with a variable": {grubDisk("set root=lvm/vg-root\nsearch --set boot --label boot\nlinux ($boot)/old\ninitrd /new", nil), "oldelsewhere"},
		"search --set without one":     {grubDisk("set root=lvm/vg-root\nsearch --label --hint-bios hd0,1 --set boot\nlinux /new", nil), "new"},
		"search without --set":         {grubDisk("set root=lvm/vg-root\nsearch --label boot\nlinux /new", nil), "elsewhere"},
		"a default beyond the menu":    {grubDisk("set default=7\n"+menu, nil), "new"},
		"a default beyond a submenu":   {grubDisk("set default='1>7'\n"+menu, nil), "other"},
		"Debian":                       {grubDisk(debian, files{"/vmlinuz-6.12.117+deb13-cloud-amd64": "K", "/initrd.img-6.12.117+deb13-cloud-amd64": "I"}), "KI"},
		"Red Hat":                      {grubDisk(sample(t, "el9.cfg"), entries("m-1-1", "m-1-2")), "new"},
	} {
		t.Run(name, func(t *testing.T) {
			e, err := c.disk.entry()
			if err != nil {
				t.Fatal(err)
			}
			if got := string(e.Kernel) + string(e.Initrd); got != c.want || e.Caveat != "" {
				t.Errorf("starts %q, want %q; caveat: %q", got, c.want, e.Caveat)
			}
		})
	}
}

// The reader says when it may differ from the real boot loader.
func TestCaveat(t *testing.T) {
	mirror := grubDisk("linux /new", nil)
	mirror.volumes[1].mirrored = true
	for want, d := range map[string]*disk{
		`"cryptomount"`:  grubDisk("cryptomount -a\nlinux /new", nil),
		`"regexp"`:       grubDisk("if regexp a a; then linux /old; else linux /new; fi", nil),
		`"tries"`:        grubDisk("save_env -f /env saved_entry tries\nlinux /new", nil),
		"wildcard":       grubDisk("for f in $prefix/*.cfg; do source $f; done\nlinux /new", nil),
		`"gone"`:         grubDisk("search --set --label gone\nlinux /new", nil),
		`"mduuid/12"`:    grubDisk("source (mduuid/12)/more.cfg\nlinux /new", nil),
		"syntax error":   grubDisk("if", entries("a", "b")),
		"no boot loader": machine(files{}, withKernels(entries("a", "b")), files{}),
		"UEFI variable":  systemdDisk(merge(entries("a", "b"), files{loaderConf: "default @saved"})),
		"software RAID":  mirror,
	} {
		if e, err := d.entry(); err != nil || !strings.Contains(e.Caveat, want) {
			t.Errorf("%s: got %+v, %v", want, e, err)
		}
	}
}

// Modules are found in a /usr that is a file system of its own, and the command line chooses between two systems.
func TestSeparateUsr(t *testing.T) {
	usr := files{"/lib/modules/1/modules.dep": "list", "/share/a": "", "/bin/a": ""}
	d := machine(files{"/etc/fstab": "another system"}, usr, files{"/etc/fstab": "ours", "/lib": "a link"})
	r := d.root("root=UUID=ef967c6b-153e-4d5c-800c-d0ded691e497")
	for name, want := range map[string]string{"/etc/fstab": "ours", "/lib/modules/1/modules.dep": "list", "/usr/lib/modules/1/modules.dep": "list"} {
		if b, err := r.ReadFile(name, 100); string(b) != want {
			t.Errorf("%s: %q, %v", name, b, err)
		}
	}
}
