// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/base/unpack"
)

// config is an entry of the Boot Loader Specification: a file of keys and values, or a program with a kernel in it.
type config struct {
	id     string // name of the file, without what counts its tries
	file   string // its whole name, without the extension
	spent  bool   // it has been tried as often as it may
	on     *volume
	values map[string][]string
}

const maxEntries = 1000

func (c *config) first(key string) string {
	if len(c.values[key]) == 0 {
		return ""
	}
	return c.values[key][0]
}

func (c *config) stem() string { return strings.TrimSuffix(c.id, path.Ext(c.id)) }

// readEntries reads all entries in a directory.
func readEntries(v *volume, dir string) (list []*config) {
	names, err := v.ReadDir(dir)
	if err != nil || dir == "" {
		return nil
	}
	for _, name := range names[:min(len(names), maxEntries)] {
		c := &config{on: v, file: strings.TrimSuffix(name, path.Ext(name)), values: map[string][]string{}}
		c.id, c.spent = counted(name)
		switch path.Ext(name) {
		case ".conf":
			b, err := v.ReadFile(path.Join(dir, name), maxConfig)
			if err != nil {
				continue
			}
			c.values = keys(b)
		case ".efi":
			c.values["linux"] = []string{path.Join(dir, name)}
		}
		if c.first("linux") != "" {
			list = append(list, c)
		}
	}
	return list
}

// keys reads lines of a key and a value.
func keys(b []byte) map[string][]string {
	m := map[string][]string{}
	for line := range bytes.Lines(b) {
		line = bytes.TrimSpace(line)
		if i := bytes.IndexAny(line, " \t"); i > 0 && line[0] != '#' {
			key := string(line[:i])
			m[key] = append(m[key], string(bytes.TrimSpace(line[i:])))
		}
	}
	return m
}

// counter is "+LEFT" or "+LEFT-DONE" at the end of a name. Any other plus belongs to the version.
var counter = regexp.MustCompile(`^(.*)\+(\d+)(?:-\d+)?(\.\w+)$`)

// counted takes the counter off a name.
func counted(name string) (id string, spent bool) {
	m := counter.FindStringSubmatch(name)
	if m == nil {
		return name, false
	}
	return m[1] + m[3], number(m[2]) == 0
}

// byFileName puts the newest first, as GRUB does.
func byFileName(list []*config) {
	slices.SortStableFunc(list, func(a, b *config) int { return comparePackages(b.file, a.file) })
}

// bySpecification is the order of systemd-boot: what may still be tried, then by sort-key, machine and version, then
// by name, the newest first.
func bySpecification(list []*config) {
	slices.SortStableFunc(list, func(a, b *config) int {
		less := func(x, y bool) int {
			switch {
			case x == y:
				return 0
			case x:
				return -1
			}
			return 1
		}
		ka, kb := a.first("sort-key"), b.first("sort-key")
		order := cmp.Or(less(!a.spent, !b.spent), less(ka != "", kb != ""))
		if order == 0 && ka != "" {
			order = cmp.Or(strings.Compare(ka, kb), strings.Compare(a.first("machine-id"), b.first("machine-id")), systemdOrder.compare(b.first("version"), a.first("version")))
		}
		return cmp.Or(order, systemdOrder.compare(b.stem(), a.stem()))
	})
}

// load reads the files of an entry; its values may name GRUB's variables.
func (c *config) load(vars map[string]string) (*Entry, error) {
	words := func(key string) []string { return expandWords(strings.Join(c.values[key], " "), vars) }
	var initrds []file
	for _, name := range words("initrd") {
		initrds = append(initrds, file{c.on, path.Join("/", name)})
	}
	return load(cmp.Or(c.first("title"), c.id), file{c.on, path.Join("/", c.first("linux"))}, initrds, strings.Join(words("options"), " "))
}

// expandWords replaces the variables in text, including those in their values, and splits it into words.
func expandWords(text string, vars map[string]string) []string {
	for range 4 {
		if strings.Contains(text, "$") && len(text) <= maxValue {
			text = expandText(text, vars)
		}
	}
	return strings.Fields(text)
}

// expandText puts values in the place of $name and ${name}.
func expandText(text string, vars map[string]string) string {
	var out strings.Builder
	for {
		before, rest, ok := strings.Cut(text, "$")
		out.WriteString(before)
		if !ok {
			return out.String()
		}
		name := ""
		name, text = variable(rest)
		out.WriteString(vars[name])
	}
}

// Types of partitions that systemd-boot looks at: its own, and another for kernels.
const (
	espType = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b"
	xbootld = "bc13c2ff-59e6-4262-a352-b275fd6f7172"
)

const loaderConf = "/loader/loader.conf"

// systemdBoots are partitions that start systemd-boot.
func systemdBoots(d *disk) (list []file) {
	for _, v := range d.volumes {
		if v.exists("/EFI/systemd/systemd-bootx64.efi") || v.exists("/EFI/systemd") && v.exists(loaderConf) {
			list = append(list, file{v, loaderConf})
		}
	}
	return list
}

// runSystemdBoot chooses as loader.conf says: by a pattern, or the first.
func runSystemdBoot(d *disk, f file) (*Entry, error) {
	list := bootEntries(f.on)
	for _, v := range d.volumes {
		if v.kind == xbootld && v != f.on {
			list = append(list, bootEntries(v)...)
		}
	}
	bySpecification(list)
	b, _ := f.on.ReadFile(f.path, maxConfig) // there need not be one
	patterns := keys(b)["default"]
	if slices.Contains(patterns, "@saved") {
		d.addCaveat("systemd-boot's default entry is kept in a UEFI variable")
	}
	return pick(list, patterns)
}

func bootEntries(v *volume) []*config {
	return append(readEntries(v, "/loader/entries"), readEntries(v, "/EFI/Linux")...)
}

// pick loads the entry that a pattern names, or the first one that can be.
func pick(list []*config, patterns []string) (*Entry, error) {
	if len(list) == 0 {
		return nil, errNoEntry
	}
	if len(patterns) > 0 {
		pattern := strings.ToLower(patterns[len(patterns)-1])
		i := slices.IndexFunc(list, func(c *config) bool {
			ok, _ := path.Match(pattern, strings.ToLower(c.id))
			return ok || pattern+".conf" == strings.ToLower(c.id)
		})
		if i > 0 {
			list = slices.Concat(list[i:i+1], list[:i], list[i+1:])
		}
	}
	var first error
	for _, c := range list {
		e, err := c.load(nil)
		if err == nil {
			return e, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// entryDirs are those with entries that no boot loader's configuration names.
func entryDirs(d *disk) []file {
	return d.existing("/loader/entries", "/boot/loader/entries", "/EFI/Linux")
}

func runEntries(d *disk, f file) (*Entry, error) {
	d.addCaveat("no boot loader that tandem knows reads the entries in %s", f.path)
	list := readEntries(f.on, f.path)
	bySpecification(list)
	return pick(list, nil)
}

// defaultPrograms are what firmware starts that was told of nothing else.
func defaultPrograms(d *disk) []file { return d.existing("/EFI/BOOT/BOOTX64.EFI") }

// runProgram starts it if it is a kernel.
func runProgram(_ *disk, f file) (*Entry, error) {
	b, err := f.on.ReadFile(f.path, maxKernel)
	if err != nil {
		return nil, err
	}
	if _, _, _, ok := unpack.Unified(b); !ok {
		return nil, errNoEntry
	}
	return load(fmt.Sprint("the EFI program in ", f.on), f, nil, "")
}
