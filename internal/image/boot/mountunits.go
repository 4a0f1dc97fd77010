// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"tandem/internal/image/ext4"
	"tandem/internal/image/tree"
)

const (
	localUnits  = "/etc/systemd/system"
	vendorUnits = "/usr/lib/systemd/system"
)

// withUnits adds units to the lines of an fstab. A unit overrides the line for its mount point, which may still be what starts it.
func withUnits(lines, units []fstabLine) []fstabLine {
	for _, unit := range units {
		i := slices.IndexFunc(lines, func(l fstabLine) bool { return l.point == unit.point })
		if i < 0 {
			lines = append(lines, unit)
			continue
		}
		if !lines[i].options.has("noauto") {
			unit.options = slices.DeleteFunc(unit.options, func(option string) bool { return option == "noauto" })
		}
		lines[i] = unit
	}
	return lines[:min(len(lines), maxFstabLines)]
}

// mountUnits returns the mounts of systemd's units, as lines of an fstab. A unit that is not enabled counts as noauto.
// What can't be read is left out, as systemd does.
func (t *FileTree) mountUnits() (lines []fstabLine) {
	var names, enabled []string
	for _, name := range t.namesIn(localUnits) {
		if ext := path.Ext(name); ext == ".wants" || ext == ".requires" {
			for _, wanted := range t.namesIn(path.Join(localUnits, name)) {
				enabled = append(enabled, strings.Replace(wanted, ".automount", ".mount", 1))
			}
		}
		names = append(names, name)
	}
	names = slices.DeleteFunc(append(names, enabled...), func(name string) bool { return path.Ext(name) != ".mount" })
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	for _, name := range names[:min(len(names), maxFstabLines)] {
		f, err := tree.Lookup(walker{t, t.Root()}, path.Join(localUnits, name))
		if err != nil && !slices.Contains(t.namesIn(localUnits), name) { // otherwise it is masked
			f, err = tree.Lookup(walker{t, t.Root()}, path.Join(vendorUnits, name))
		}
		if err != nil {
			continue
		}
		text, _ := tree.ReadFile(f, maxFstab)
		if l := parseMountUnit(string(text)); strings.HasPrefix(l.point, "/") && l.point != "/" && l.device != "" {
			if !slices.Contains(enabled, name) {
				l.options = append(l.options, "noauto")
			}
			lines = append(lines, l)
		}
	}
	return lines
}

// namesIn lists at most maxUnits names of a directory.
func (t *FileTree) namesIn(dir string) (names []string) {
	const maxUnits = 1024
	f, err := tree.Lookup(walker{t, t.Root()}, dir)
	if err != nil {
		return nil
	}
	list, _ := t.entries(f)
	for _, e := range list[:min(len(list), maxUnits)] {
		names = append(names, e.Name)
	}
	return names
}

// parseMountUnit reads the keys of systemd.mount(5), which no other section has.
func parseMountUnit(text string) fstabLine {
	keys := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, "=")
		keys[strings.TrimSpace(key)] = strings.ReplaceAll(strings.TrimSpace(value), "%%", "%")
	}
	return fstabLine{unescape(keys["What"]), path.Clean(keys["Where"]), cmp.Or(keys["Type"], "auto"), strings.Split(keys["Options"], ",")}
}

// doubtUnnamed deals with the volumes that the guest may have mounted by hand. If one may have hidden files, nobody knows
// which the guest saw, and so neither are returned.
func (t *FileTree) doubtUnnamed() {
	for _, v := range t.volumes {
		if v.named {
			continue
		}
		if v.lastMountPoint() == "" {
			if _, records := v.fileSystem.(*ext4.Reader); !records && v.format != "FAT" { // FAT is nearly always the firmware's
				t.doubtEverywhere(v)
			}
			continue
		}
		point := t.resolve(v.lastMountPoint())
		_, mounted := t.mounts[point]
		if mounted || len(t.namesIn(point)) == 0 {
			t.notes[point] = v.unnamed()
			continue
		}
		t.refuse(point, v)
	}
}

// doubtEverywhere deals with an XFS or a Btrfs, which does not record where it was mounted. It may have hidden any directory
// but /etc, without which the guest does not run.
func (t *FileTree) doubtEverywhere(v *guestVolume) {
	if slices.ContainsFunc(t.volumes, func(other *guestVolume) bool { return other.named && other.uuid == v.uuid }) {
		return // it is a snapshot of a mounted file system, or another of its devices
	}
	for _, name := range t.namesIn("/") {
		point := "/" + name
		switch {
		case point == "/etc" || t.resolve(point) != point:
		case len(t.namesIn(point)) > 0:
			t.refuse(point, v)
		case t.notes[point] == "" && t.isDirectory(point):
			t.notes[point] = v.unnamed()
		}
	}
}

func (t *FileTree) isDirectory(name string) bool {
	f, err := tree.Lookup(walker{t, t.Root()}, name)
	return err == nil && f.Info().Kind() == tree.Directory
}

// refuse makes a directory with files unreadable, because a volume may have hidden them.
func (t *FileTree) refuse(point string, v *guestVolume) {
	under, _ := tree.Lookup(walker{t, t.Root()}, point) // it has names
	t.attach(point, unreadable(fmt.Errorf("%s; for the files in %s that it may have hidden, add --volume %s", v.unnamed(), point, cmp.Or(under.volume, v).title)))
}
