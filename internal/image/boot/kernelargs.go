// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"path"
	"strings"

	"tandem/internal/image/ext4"
)

// KernelArgs returns the arguments that a boot loader's configuration gives to the kernel with
// the given file name, or nil. It is for callers that choose the kernel themselves.
//
// It uses the parsers of Read, but asks another question. Read follows the boot loader to its
// default entry, while KernelArgs takes the first entry for the kernel, even one that the boot
// loader would never reach.
func KernelArgs(fs *ext4.Reader, kernel string) []string {
	return (&volume{fileSystem: fs}).kernelArgs(kernel)
}

// argSources are the files that KernelArgs searches, in order. A directory holds one entry in each file.
var argSources = []struct {
	paths []string
	args  func(text []byte, kernel string) string
}{
	{[]string{"/boot/loader/entries", "/loader/entries"}, entryArgs},
	{[]string{"/boot/extlinux/extlinux.conf", "/extlinux/extlinux.conf"}, labelArgs},
	{grubConfigs, scriptArgs},
	{[]string{"/extlinux.conf"}, labelArgs},
}

// maxArgFiles limits the files that KernelArgs reads in one directory.
const maxArgFiles = 100

func (v *volume) kernelArgs(kernel string) []string {
	for _, source := range argSources {
		for _, name := range v.filesAt(source.paths) {
			text, _ := v.ReadFile(name, maxConfig) // an unreadable file has no entries
			if args := source.args(text, kernel); args != "" {
				return expandWords(args, v.variables())
			}
		}
	}
	return nil
}

// filesAt returns the paths, with each directory replaced by its files.
func (v *volume) filesAt(paths []string) (files []string) {
	for _, p := range paths {
		names, err := v.ReadDir(p)
		if err != nil {
			files = append(files, p)
		}
		for _, name := range names[:min(len(names), maxArgFiles)] {
			files = append(files, path.Join(p, name))
		}
	}
	return files
}

// entryArgs returns a kernel's arguments from an entry of the Boot Loader Specification.
func entryArgs(text []byte, kernel string) string {
	c := config{values: keys(text)}
	if path.Base(c.first("linux")) != kernel {
		return ""
	}
	return strings.Join(c.values["options"], " ")
}

// labelArgs returns a kernel's arguments from extlinux.conf. It also accepts tabs as separators,
// arguments on the kernel's line, and a kernel that is named before the first LABEL.
func labelArgs(text []byte, kernel string) string {
	labels, _ := parseLabels("LABEL\n" + strings.ReplaceAll(string(text), "\t", " "))
	for _, l := range labels {
		name, inline, _ := strings.Cut(l.kernel, " ")
		if args := cmp.Or(inline, l.append); path.Base(name) == kernel && args != "" {
			return args
		}
	}
	return ""
}

// scriptArgs returns a kernel's arguments from a GRUB script, with their variables not yet expanded.
func scriptArgs(text []byte, kernel string) string {
	for _, words := range statements(string(text)) {
		if len(words) > 2 && words[0].is("linux", "linux16", "linuxefi") && path.Base(words[1].text()) == kernel {
			var args []string
			for _, w := range words[2:] {
				arg := w.text()
				if strings.ContainsAny(arg, separators) {
					arg = `"` + arg + `"` // as GRUB passes it to the kernel
				}
				args = append(args, arg)
			}
			return strings.Join(args, " ")
		}
	}
	return ""
}

// variables returns the first value that GRUB's environment or configuration gives to each variable.
func (v *volume) variables() map[string]string {
	vars := map[string]string{}
	for _, name := range grubConfigs {
		text, _ := v.ReadFile(path.Join(path.Dir(name), "grubenv"), maxConfig) // there need not be one
		for key, value := range environmentOf(text) {
			vars[key] = cmp.Or(vars[key], value)
		}
	}
	for _, name := range grubConfigs {
		text, _ := v.ReadFile(name, maxConfig) // there need not be one
		for _, words := range statements(string(text)) {
			if len(words) > 1 && words[0].is("set") {
				key, value, _ := strings.Cut(words[1].text(), "=")
				vars[key] = cmp.Or(vars[key], value)
			}
		}
	}
	return vars
}

// statements splits a GRUB script into its commands, ignoring how they are nested. It therefore
// also accepts a script with a syntax error.
func statements(script string) (list [][]word) {
	words, start := append(scan(script), nil), 0
	for i, w := range words {
		if w == nil || w.is("{", "}") {
			if i > start {
				list = append(list, words[start:i])
			}
			start = i + 1
		}
	}
	return list
}

// text returns a word without its quotes, and with each variable written as ${name}.
func (w word) text() string {
	var b strings.Builder
	for _, p := range w {
		if p.variable {
			b.WriteString("${" + p.text + "}")
		} else {
			b.WriteString(p.text)
		}
	}
	return b.String()
}
