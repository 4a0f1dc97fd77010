// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
)

// commands are those of GRUB that decide what starts. All others do nothing, with success.
var commands map[string]func(g *grub, args []string) error

func init() {
	succeed := func(ok bool) func(*grub, []string) error {
		return func(g *grub, _ []string) error { g.status = ok; return nil }
	}
	leave := func(blocks int) func(*grub, []string) error {
		return func(g *grub, _ []string) error { g.ended = blocks; return nil }
	}
	starts := func(what string) func(*grub, []string) error {
		return func(g *grub, _ []string) error { g.other = what; return nil }
	}
	commands = map[string]func(*grub, []string) error{
		"set": set, "unset": unset, "load_env": loadEnv, "save_env": saveEnv,
		"search": search, "search.fs_uuid": searchFor("--fs-uuid"), "search.fs_label": searchFor("--label"), "search.file": searchFor("--file"),
		"test": test, "[": test, "true": succeed(true), "false": succeed(false), "regexp": unanswered("regexp"), "probe": unanswered("probe"),
		"return": leave(endAll), "break": leave(endLoop), "exit": leave(endAll),
		"linux": linux, "linux16": linux, "linuxefi": linux, "initrd": initrd, "initrd16": initrd, "initrdefi": initrd,
		"configfile": configFile, "source": source, ".": source, "extract_entries_source": source, "blscfg": blsEntries,
		"chainloader": starts("another boot loader"), "multiboot": starts("a multiboot kernel, such as Xen"), "multiboot2": starts("a multiboot kernel, such as Xen"),
	}
}

func set(g *grub, args []string) error {
	for _, a := range args {
		if name, value, ok := strings.Cut(a, "="); ok && len(value) <= maxValue {
			g.vars[name] = value
		}
	}
	return nil
}

func unset(g *grub, args []string) error {
	for _, name := range args {
		delete(g.vars, name)
	}
	return nil
}

// once are variables that count for one start only, after which GRUB clears them. Nobody writes to the disk here,
// so they would count for ever.
var once = []string{"next_entry", "prev_entry", "initrdfail"}

// loadEnv reads variables that are kept on the disk: lines of name=value.
func loadEnv(g *grub, args []string) error {
	name, only := g.vars["prefix"]+"/grubenv", []string(nil)
	for i := 0; i < len(args); i++ {
		switch option, value, joined := strings.Cut(args[i], "="); {
		case (option == "-f" || option == "--file") && joined:
			name = value
		case (option == "-f" || option == "--file") && i+1 < len(args):
			i++
			name = args[i]
		case !strings.HasPrefix(option, "-"):
			only = append(only, args[i])
		}
	}
	f, ok := g.find(name)
	if g.status = ok; !ok {
		return nil
	}
	b, err := f.on.ReadFile(f.path, maxConfig)
	g.status = err == nil
	for key, value := range environmentOf(b) {
		if !slices.Contains(once, key) && (only == nil || slices.Contains(only, key)) {
			g.vars[key] = value
		}
	}
	return nil
}

// environmentOf parses a grubenv file.
func environmentOf(text []byte) map[string]string {
	vars := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimRight(line, "\n"), "="); ok && !strings.HasPrefix(key, "#") {
			vars[key] = strings.ReplaceAll(value, `\\`, `\`)
		}
	}
	return vars
}

// searchFor is search by a way of its own: what, variable, hints.
func searchFor(way string) func(*grub, []string) error {
	return func(g *grub, args []string) error {
		if len(args) < 2 {
			args = append(args, "root")
		}
		return search(g, []string{way, "--set=" + args[1], args[0]})
	}
}

// search finds a file system by its UUID, its label or a file in it. With --set it sets a variable to its device.
// The word after --set names the variable, unless there is nothing else to search for.
func search(g *grub, args []string) error {
	way, into, what, sets := "--file", "", "", false
	for i := 0; i < len(args); i++ {
		option, value, joined := strings.Cut(args[i], "=")
		isSet := option == "--set" || option == "-s"
		if (isSet || strings.HasPrefix(option, "--hint")) && !joined && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			i++
			value = args[i]
		}
		switch {
		case isSet:
			sets, into = true, value
		case slices.Contains([]string{"--fs-uuid", "-u", "--label", "-l", "--fs-label", "--file", "-f"}, option):
			way = option
		case !strings.HasPrefix(option, "-"):
			what = cmp.Or(what, args[i])
		case !slices.Contains([]string{"--no-floppy", "-n", "--root-dev-only"}, option) && !strings.HasPrefix(option, "--hint"):
			g.skip("search " + option)
		}
	}
	if what == "" {
		into, what = "", into
	}
	g.spend(commandsPerLook)
	v := g.disk.search(way, what)
	switch g.status = v != nil; {
	case v == nil:
		g.disk.addCaveat("GRUB's configuration searches for %.60q, which tandem does not find", what)
	case sets:
		g.vars[cmp.Or(into, "root")] = v.name()
	}
	return nil
}

func linux(g *grub, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if f, ok := g.find(args[0]); ok {
		g.kernel, g.args, g.initrds = f, args[1:], nil
	}
	return nil
}

func initrd(g *grub, args []string) error {
	g.initrds = nil
	for _, a := range args {
		if f, ok := g.find(a); ok && !strings.HasPrefix(a, "-") {
			g.initrds = append(g.initrds, f)
		}
	}
	return nil
}

// configFile runs another file in the place of this one; source goes on after it.
func configFile(g *grub, args []string) error {
	g.menu = nil
	err := source(g, args)
	if g.status {
		g.ended = endAll
	}
	return err
}

func source(g *grub, args []string) error {
	g.status = false
	if len(args) == 0 {
		return nil
	}
	f, ok := g.find(args[0])
	if !ok || !f.on.exists(f.path) {
		return nil
	}
	g.status = true
	return g.file(f)
}

// blsEntries adds those of the Boot Loader Specification to the menu, as Fedora's GRUB does.
func blsEntries(g *grub, _ []string) error {
	for _, device := range []string{g.vars["boot"], g.vars["root"]} {
		v := g.disk.device(device)
		if v == nil {
			continue
		}
		for _, dir := range []string{g.vars["blsdir"], "/loader/entries", "/boot/loader/entries"} {
			list := readEntries(v, dir)
			byFileName(list)
			for _, c := range list {
				g.menu = append(g.menu, &item{title: c.first("title"), id: c.file, entry: c})
			}
			if len(list) > 0 {
				return nil
			}
		}
	}
	return nil
}

// test evaluates an expression (GRUB manual, "test").
func test(g *grub, args []string) error {
	if n := len(args); n > 0 && args[n-1] == "]" {
		args = args[:n-1]
	}
	t := tester{g, args}
	g.status = t.or()
	return nil
}

// tester evaluates what is left of an expression.
type tester struct {
	g    *grub
	args []string
}

func (t *tester) next() (s string) {
	if len(t.args) > 0 {
		s, t.args = t.args[0], t.args[1:]
	}
	return s
}

func (t *tester) accept(names ...string) bool {
	if len(t.args) > 0 && slices.Contains(names, t.args[0]) {
		t.args = t.args[1:]
		return true
	}
	return false
}

func (t *tester) or() bool {
	is := t.and()
	for t.accept("-o") {
		is = t.and() || is
	}
	return is
}

func (t *tester) and() bool {
	is := t.one()
	for len(t.args) > 0 && t.args[0] != "-o" && t.args[0] != ")" {
		t.accept("-a")
		is = t.one() && is
	}
	return is
}

func (t *tester) one() bool {
	if t.accept("!") {
		return !t.one()
	}
	if t.accept("(") {
		is := t.or()
		t.accept(")")
		return is
	}
	if len(t.args) >= 3 {
		if compare := comparisons[t.args[1]]; compare != nil {
			a, b := t.args[0], t.args[2]
			t.args = t.args[3:]
			return compare(a, b)
		}
	}
	switch what := t.next(); {
	case len(t.args) == 0:
		return what != ""
	case what == "-n":
		return t.next() != ""
	case what == "-z":
		return t.next() == ""
	case slices.Contains([]string{"-e", "-f", "-s", "-d"}, what):
		f, ok := t.g.find(t.next())
		return ok && f.on.exists(f.path)
	default:
		return what != ""
	}
}

// comparisons are those of texts and numbers.
var comparisons = map[string]func(a, b string) bool{
	"=":   func(a, b string) bool { return a == b },
	"==":  func(a, b string) bool { return a == b },
	"!=":  func(a, b string) bool { return a != b },
	"-eq": func(a, b string) bool { return number(a) == number(b) },
	"-ne": func(a, b string) bool { return number(a) != number(b) },
	"-lt": func(a, b string) bool { return number(a) < number(b) },
	"-le": func(a, b string) bool { return number(a) <= number(b) },
	"-gt": func(a, b string) bool { return number(a) > number(b) },
	"-ge": func(a, b string) bool { return number(a) >= number(b) },
}

func number(s string) int {
	n, _ := strconv.Atoi(s) // else 0, as GRUB
	return n
}

// exists reports whether a directory has a name.
func (v *volume) exists(name string) bool {
	if name = path.Clean(name); name == "/" {
		return true
	}
	list, err := v.ReadDir(path.Dir(name))
	return err == nil && slices.Contains(list, path.Base(name))
}
