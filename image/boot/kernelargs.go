// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"os"
	"path"
	"strings"

	"tandem/image/ext4"
)

// entryFiles are where boot loaders keep their entries. A directory holds one entry in each file.
var entryFiles = []string{
	"/boot/loader/entries", "/loader/entries", "/boot/extlinux/extlinux.conf", "/extlinux/extlinux.conf",
	"/boot/grub/grub.cfg", "/grub/grub.cfg", "/boot/grub2/grub.cfg", "/grub2/grub.cfg", "/extlinux.conf",
}

const (
	maxBootFile = 1 << 20
	maxBootArgs = 16 << 10
)

// KernelArgs returns the arguments that a boot loader's configuration gives to the kernel with
// the given file name, or nil. It is for callers that choose the kernel themselves.
//
// Unlike Read, it scans lines and runs no script. It therefore also finds entries that are not
// the default, and entries in files that Read rejects.
func KernelArgs(fs *ext4.Reader, kernel string) []string {
	for _, name := range entryFiles {
		files := []string{name}
		if list, err := fs.ReadDir(name); err == nil {
			files = nil
			for _, e := range list[:min(len(list), 100)] {
				files = append(files, path.Join(name, e.Name))
			}
		}
		for _, f := range files {
			b, err := fs.ReadFile(f, maxBootFile)
			if err != nil {
				continue
			}
			if args := entryArgs(string(b), kernel); len(args) > 0 {
				return expandArgs(args, variables(fs, string(b)))
			}
		}
	}
	return nil
}

// environments are the files in which GRUB keeps variables between boots.
var environments = []string{"/boot/grub/grubenv", "/boot/grub2/grubenv", "/grub/grubenv", "/grub2/grubenv"}

// variables returns the variables set in GRUB's environment, in its configuration and in text.
func variables(fs *ext4.Reader, text string) map[string]string {
	for _, name := range grubConfigs {
		b, _ := fs.ReadFile(name, maxBootFile) // an entry of its own may use what is set there
		text = string(b) + "\n" + text
	}
	vars := map[string]string{}
	set := func(line string) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && vars[name] == "" {
			vars[name] = strings.Trim(value, "\"'")
		}
	}
	for _, name := range environments {
		b, _ := fs.ReadFile(name, maxBootFile)
		for line := range strings.Lines(string(b)) {
			set(line)
		}
	}
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "set "); ok {
			set(rest)
		}
	}
	return vars
}

// expandArgs replaces $name and ${name} with their values, which may have several words.
func expandArgs(args []string, vars map[string]string) []string {
	text := strings.Join(args, " ")
	for range 4 { // a value may name others
		if !strings.Contains(text, "$") || len(text) > maxBootArgs {
			break
		}
		text = os.Expand(text, func(name string) string { return vars[name] })
	}
	return strings.Fields(text)
}

// entryArgs reads a boot loader's file for the entry of a kernel: GRUB has the
// arguments on the kernel's line, extlinux (append) and the Boot Loader
// Specification (options) on one of their own.
func entryArgs(text, kernel string) []string {
	current := ""
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch strings.ToLower(words[0]) {
		case "linux", "linuxefi", "kernel":
			if current = path.Base(words[1]); current == kernel && len(words) > 2 {
				return words[2:]
			}
		case "append", "options":
			if current == kernel {
				return words[1:]
			}
		}
	}
	return nil
}
