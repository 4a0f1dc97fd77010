// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"path"
	"slices"
	"strings"
)

// Root reads the file system that a kernel will have as its root.
type Root struct {
	v    *volume
	from string // in a Btrfs, the subvolume
	usr  *Root  // if /usr is a file system of its own
}

// subvolumes are where installers put the root of a Btrfs.
var subvolumes = []string{"/", "/@", "/root", "/@rootfs"}

// maxTops bounds the directories of a Btrfs that are taken for a system's root.
const maxTops = 64

// tops are the directories of a volume in which a system's root may be.
func (v *volume) tops() []string {
	if v.format != btrfsFormat {
		return subvolumes[:1]
	}
	list := slices.Clone(subvolumes)
	names, _ := v.ReadDir("/")
	for _, name := range names[:min(len(names), maxTops)] {
		if top := "/" + name; !slices.Contains(list, top) {
			list = append(list, top)
		}
	}
	return list
}

// root finds it by what every system has, first where the command line says; nil if there is none that can be read.
func (d *disk) root(args string) *Root {
	volumes := d.volumes
	if i := slices.IndexFunc(volumes, func(v *volume) bool { return slices.Contains(strings.Fields(args), "root=UUID="+v.uuid) }); i >= 0 {
		volumes = append(volumes[i:i+1:i+1], volumes...)
	}
	for _, v := range volumes {
		tops := v.tops()
		if named := subvolume(args); named != "" && v.format == btrfsFormat {
			tops = append([]string{named}, tops...)
		}
		for _, from := range tops {
			r := &Root{v: v, from: from}
			if r.Exists("/etc/fstab") || r.Exists("/etc/os-release") {
				if !r.Exists("/usr/lib") {
					r.usr = d.usr()
				}
				return r
			}
		}
	}
	return nil
}

// usr finds a file system that holds a /usr, or returns nil.
func (d *disk) usr() *Root {
	for _, v := range d.volumes {
		for _, from := range v.tops() {
			if r := (&Root{v: v, from: from}); r.Exists("/lib") && r.Exists("/share") && r.Exists("/bin") && !r.Exists("/etc/fstab") {
				return r
			}
		}
	}
	return nil
}

// at returns the volume of a path, and the path on it. /lib is in a separate /usr unless it is a directory of its own.
func (r *Root) at(name string) (*volume, string) {
	if r.usr != nil {
		if rest, ok := strings.CutPrefix(name, "/usr/"); ok {
			return r.usr.at(rest)
		}
		if strings.HasPrefix(name, "/lib/") && !r.v.exists(path.Join(r.from, name)) {
			return r.usr.at(name)
		}
	}
	return r.v, path.Join(r.from, name)
}

// subvolume is the one that a command line mounts, as a path; empty if it names none.
func subvolume(args string) string {
	for _, w := range strings.Fields(args) {
		flags, ok := strings.CutPrefix(w, "rootflags=")
		if !ok {
			continue
		}
		for flag := range strings.SplitSeq(flags, ",") {
			if name, ok := strings.CutPrefix(flag, "subvol="); ok {
				return path.Join("/", name)
			}
		}
	}
	return ""
}

// rootType is that of a partition which is the root of an x86-64 system, by the Discoverable Partitions
// Specification.
const rootType = "4f68bce3-e8cd-4db1-96e7-fbcaf984b709"

// name adds the root's partition to a command line that leaves it to systemd: that finds it by a variable of EFI's,
// which our machine hasn't got.
func (d *disk) name(e *Entry) {
	words := slices.DeleteFunc(strings.Fields(e.Args), func(w string) bool { return w == "root=gpt-auto" })
	if slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, "root=") || strings.HasPrefix(w, "roothash=") }) {
		return
	}
	i := slices.IndexFunc(d.volumes, func(v *volume) bool { return v.kind == rootType })
	if i < 0 {
		return
	}
	words = append(words, "root=PARTUUID="+d.volumes[i].id)
	if !slices.Contains(words, "ro") && !slices.Contains(words, "rw") {
		words = append(words, "rw")
	}
	e.Args = strings.Join(words, " ")
}

// ReadFile reads a file of at most limit bytes.
func (r *Root) ReadFile(name string, limit int64) ([]byte, error) {
	v, name := r.at(name)
	return v.ReadFile(name, limit)
}

// ReadDir lists names.
func (r *Root) ReadDir(name string) ([]string, error) {
	v, name := r.at(name)
	return v.ReadDir(name)
}

// Exists reports whether there is a file with this name.
func (r *Root) Exists(name string) bool {
	v, name := r.at(name)
	return v.exists(name)
}
