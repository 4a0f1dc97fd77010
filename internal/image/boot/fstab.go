// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"tandem/internal/image/btrfs"
	"tandem/internal/image/ext4"
	"tandem/internal/image/tree"
)

// maxFstabLines bounds the mounts of a FileTree.
const maxFstabLines = 512

// fstabLine is a mount that the fstab asks for.
type fstabLine struct {
	device, point, fsType string
	options               options
}

type options []string

func (o options) has(names ...string) bool {
	return slices.ContainsFunc(o, func(option string) bool { return slices.Contains(names, option) })
}

func (o options) value(name string) (value string) {
	for _, option := range o {
		if rest, is := strings.CutPrefix(option, name+"="); is {
			value = rest
		}
	}
	return value
}

func (l fstabLine) binds() bool { return l.options.has("bind", "rbind") }

var escapedByte = regexp.MustCompile(`\\[0-3][0-7][0-7]|\\x[0-9a-f][0-9a-f]`)

// unescape reads the octal escapes of an fstab, and the hexadecimal ones of udev's names.
func unescape(field string) string {
	return escapedByte.ReplaceAllStringFunc(field, func(escape string) string {
		b, _ := strconv.Unquote(`"` + escape + `"`) // the pattern matches only valid ones
		return b
	})
}

func parseFstab(text string) (lines []fstabLine) {
	for line := range strings.Lines(text) {
		row := append(strings.Fields(line), "", "", "", "")
		if !strings.HasPrefix(row[0], "#") && strings.HasPrefix(row[1], "/") && row[2] != "swap" {
			lines = append(lines, fstabLine{unescape(strings.ReplaceAll(row[0], `"`, "")), path.Clean(unescape(row[1])), row[2], strings.Split(unescape(row[3]), ",")})
		}
	}
	return lines
}

// mountAll builds the tree from a root file system, as the guest did.
func (t *FileTree) mountAll(root *Root) error {
	t.roots = []File{t.topOf(root, "/etc")}
	lines, err := t.readFstab()
	if err != nil {
		return err
	}
	system := t.Root().volume
	if i := slices.IndexFunc(lines, func(l fstabLine) bool { return l.point == "/" && l.options.value("subvol") != "" }); i >= 0 {
		if named := t.top(system, lines[i].options); named.Err == nil {
			t.roots[0] = named
		}
	}
	t.mounts["/"], system.named = t.Root(), true
	lines = withUnits(slices.DeleteFunc(lines, func(l fstabLine) bool { return l.point == "/" }), t.mountUnits())
	if root.usr != nil && !slices.ContainsFunc(lines, func(l fstabLine) bool { return l.point == "/usr" }) {
		t.attach("/usr", t.topOf(root.usr, "/share"))
	}
	for len(lines) > 0 {
		next := t.nextMount(lines)
		t.mount(lines[next])
		lines = slices.Delete(lines, next, next+1)
	}
	t.doubtUnnamed()
	return nil
}

func (t *FileTree) readFstab() ([]fstabLine, error) {
	f, err := tree.Lookup(walker{t, t.Root()}, "/etc/fstab")
	if errors.Is(err, tree.ErrNotExist) {
		return nil, nil // a system can do without one
	}
	var text []byte
	if err == nil {
		text, err = tree.ReadFile(f, maxFstab)
	}
	lines := parseFstab(string(text))
	if err == nil && len(lines) > maxFstabLines {
		err = fmt.Errorf("it has more than %d mounts", maxFstabLines)
	}
	if err != nil {
		return nil, fmt.Errorf("read the guest's /etc/fstab: %w; choose a file system with --volume (%s)", err, t.describe())
	}
	return lines, nil
}

// nextMount returns the first line that waits for no other. As with systemd, a mount follows those above its point and its source.
func (t *FileTree) nextMount(lines []fstabLine) int {
	points := make([]string, len(lines))
	for i, l := range lines {
		points[i] = t.resolve(l.point)
	}
	for i, l := range lines {
		source := ""
		if l.binds() {
			source = t.resolve(l.device)
		}
		comesFirst := func(other string) bool {
			carried := l.options.has("rbind") && isWithin(other, source)
			return other != points[i] && (isWithin(points[i], other) || isWithin(source, other) || carried)
		}
		if !slices.ContainsFunc(points, comesFirst) {
			return i
		}
	}
	return 0
}

func isWithin(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }

// resolve returns a path without its symbolic links, as far as it exists.
func (t *FileTree) resolve(name string) string {
	parts := strings.Split(path.Join("/", name), "/")
	const maxMissing = 8
	for have := len(parts); have > max(1, len(parts)-maxMissing); have-- {
		if f, err := tree.Lookup(walker{t, t.Root()}, strings.Join(parts[:have], "/")); err == nil {
			return path.Join(f.Path, strings.Join(parts[have:], "/"))
		}
	}
	return path.Join("/", name)
}

func (t *FileTree) mount(l fstabLine) {
	point, v := t.resolve(l.point), t.locate(l)
	if point == "/" {
		return
	}
	if l.options.has("noauto") && !l.options.has("x-systemd.automount") {
		if v == nil && !l.binds() { // such as a disc, or a share
			t.notes[point] = fmt.Sprintf("the guest may have had %.100q mounted at %s, which would hide these files", l.device, l.point)
			return
		}
		t.notes[point] = fmt.Sprintf("%s has noauto or a unit that is not enabled, so the guest may not have had it mounted", l.point)
	}
	switch {
	case l.binds():
		t.bind(l, point)
	case v != nil:
		t.attach(point, t.top(v, l.options))
	case localDevice.MatchString(l.device) || l.options.has("loop"):
		t.attach(point, unreadable(fmt.Errorf("%s is on %.100q, which tandem cannot find or read (%s)", l.point, l.device, t.describe())))
	default:
		t.notes[point] = fmt.Sprintf("%s is a mount of the type %.40q, whose files are not on the guest's disks", l.point, l.fsType)
		t.attach(point, File{Node: tree.EmptyDirectory{}, offDisk: true})
	}
}

func unreadable(err error) File { return File{Node: tree.EmptyDirectory{}, Err: err} }

func (t *FileTree) attach(point string, f File) {
	if f.volume != nil {
		f.volume.named = true
	}
	f.Path, f.Mount = point, len(t.mounts)
	t.mounts[point] = f
}

func (t *FileTree) bind(l fstabLine, point string) {
	source, err := tree.Lookup(walker{t, t.Root()}, l.device)
	if err != nil {
		t.attach(point, unreadable(fmt.Errorf("%s is a bind mount of %s: %w", l.point, l.device, err)))
		return
	}
	if len(source.Notes) > 0 {
		t.notes[point] = strings.Join(source.Notes, "; ")
	}
	for _, other := range slices.Sorted(maps.Keys(t.mounts)) {
		if rest, is := strings.CutPrefix(other, strings.TrimSuffix(source.Path, "/")+"/"); is && l.options.has("rbind") && len(t.mounts) < 2*maxFstabLines {
			t.notes[path.Join(point, rest)] = t.notes[other]
			t.attach(path.Join(point, rest), t.mounts[other])
		}
	}
	t.attach(point, source)
}

var (
	nvmeDevice = regexp.MustCompile(`^/dev/nvme(\d)n1(?:p(\d+))?$`)
	otherNames = strings.NewReplacer("/dev/disk/by-partlabel/", "PARTLABEL=", "/dev/disk/by-id/dm-name-", "/dev/mapper/")
)

// locate returns the volume of a line, or nil. If the disks don't show the device's name, the last mount point may tell.
func (t *FileTree) locate(l fstabLine) *guestVolume {
	device := otherNames.Replace(byName.Replace(l.device))
	if m := nvmeDevice.FindStringSubmatch(device); m != nil {
		device = fmt.Sprintf("/dev/vd%c%s", 'a'+m[1][0]-'0', m[2])
	}
	matches := matcher(device)
	label, byLabel := strings.CutPrefix(device, "PARTLABEL=")
	for _, v := range t.volumes {
		switch {
		case l.binds() || !localDevice.MatchString(device):
		case byLabel && v.partLabel == label, matches != nil && matches(v.disk, v.volume), !byLabel && matches == nil && v.lastMountPoint() == l.point:
			return v
		}
	}
	return nil
}

// top returns the directory that a mount of a volume shows.
func (t *FileTree) top(v *guestVolume, o options) File {
	f := File{Path: "/", volume: v}
	var err error
	id, noID := strconv.ParseUint(o.value("subvolid"), 10, 64)
	switch b := v.btrfs(); {
	case b == nil:
		f.Node, err = v.fileSystem.(interface{ Top() (tree.Node, error) }).Top()
	case o.value("subvol") != "":
		if f.Node, err = b.Subvolume(btrfs.TopID); err == nil {
			f, err = t.descend(f, o.value("subvol"))
		}
	case noID == nil:
		f.Node, err = b.Subvolume(max(id, btrfs.TopID))
	default:
		f.Node, err = b.Top()
	}
	if err != nil {
		f = unreadable(fmt.Errorf("read the top directory of %s: %w", v.title, err))
		f.volume = v
	} else if v.broken != nil {
		f.Err = fmt.Errorf("%s: %w", v.title, v.broken)
	}
	return f
}

// descend follows a path within one file system, and returns the directory there as a top one.
func (t *FileTree) descend(top File, name string) (File, error) {
	alone := &FileTree{listings: t.listings}
	f, err := tree.Lookup(walker{alone, top}, name)
	f.Path = "/"
	return f, err
}

// topOf returns the directory of a Root, which has some name in it.
func (t *FileTree) topOf(r *Root, has string) File {
	v := t.volumes[slices.IndexFunc(t.volumes, func(v *guestVolume) bool { return v.volume == r.v })]
	standard := t.top(v, nil)
	if _, err := t.descend(standard, has); err == nil && r.from == "/" {
		return standard
	}
	return t.top(v, options{"subvol=" + r.from})
}

// lastMountPoint returns where the guest last mounted the volume. Only ext4 records that.
func (v *guestVolume) lastMountPoint() string {
	if fs, is := v.fileSystem.(*ext4.Reader); is && strings.HasPrefix(fs.MountPoint, "/") && fs.MountPoint != "/" {
		return path.Clean(fs.MountPoint)
	}
	return ""
}

func (v *guestVolume) unnamed() string {
	if point := v.lastMountPoint(); point != "" {
		return fmt.Sprintf("%s was last mounted at %s, which the fstab does not say: to read it, add --volume %[1]s", v.title, point)
	}
	return fmt.Sprintf("the fstab does not name %s: to read it, add --volume %[1]s", v.title)
}
