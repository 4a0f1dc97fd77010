// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"strconv"
	"strings"
)

// grub runs GRUB's configuration: it sets variables, finds devices, and fills a menu; the entry that is
// chosen then names kernel, initrd and arguments. What draws, waits or loads modules does nothing.
type grub struct {
	disk  *disk
	vars  map[string]string
	funcs map[string][]command
	menu  []*item
	left  *int // commands that may still run, in all menus

	kernel  file // of the entry that runs
	initrds []file
	args    []string
	other   string // what it starts that is no kernel
	status  bool   // of the last command: success
	ended   int    // blocks to leave: by break, return
}

// item is an entry of a menu.
type item struct {
	title, id string
	args      []string // of its body: $1 …
	body      []command
	sub       bool    // the body fills another menu
	entry     *config // in place of a body: of the Boot Loader Specification
}

// file is where one lies.
type file struct {
	on   *volume
	path string
}

const (
	maxCommands     = 200_000
	bytesPerCommand = 256 // of values: more count as further commands
	wordsPerCommand = 16
	commandsPerLook = 500 // at the disk
	maxValue        = 64 << 10
	maxMenu         = 4096
	endLoop         = 1
	endAll          = 1 << 30
)

// builtin are variables that GRUB sets itself. Those of its features only say that old ways are not needed.
var builtin = map[string]string{
	"grub_cpu": "x86_64", "grub_platform": "efi", "feature_menuentry_id": "y", "feature_timeout_style": "y", "feature_platform_search_hint": "y",
	"feature_default_font_path": "y", "feature_all_video_module": "y", "feature_chainloader_bpb": "y", "feature_ntldr": "y", "feature_200_final": "y",
	"feature_nativedisk_cmd": "y", "menuentry_id_option": "--id",
}

// runGRUB runs a configuration file and loads what it starts by itself.
func runGRUB(d *disk, f file) (*Entry, error) {
	left := maxCommands
	g := &grub{disk: d, vars: maps.Clone(builtin), funcs: map[string][]command{}, left: &left, status: true}
	g.vars["root"] = f.on.name()
	g.vars["prefix"] = "(" + f.on.name() + ")" + path.Dir(f.path)
	if err := g.file(f); err != nil {
		return nil, err
	}
	if len(g.menu) == 0 && g.kernel.on == nil {
		return nil, errNoEntry
	}
	return g.choose()
}

func (g *grub) file(f file) error {
	g.vars["config_directory"] = "(" + f.on.name() + ")" + path.Dir(f.path)
	text, err := f.on.ReadFile(f.path, maxConfig)
	if err != nil {
		return err
	}
	list, err := parseScript(string(text))
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	return g.run(list)
}

// choose loads the entry that $default names, or one of $fallback.
func (g *grub) choose() (*Entry, error) {
	if len(g.menu) == 0 {
		return g.load("", nil)
	}
	wants := append([]string{g.vars["default"]}, strings.Fields(g.vars["fallback"])...)
	var first error
	for i, want := range wants {
		if n, _ := find(g.menu, want); i > 0 && n >= len(g.menu) {
			continue
		}
		e, err := g.try(want)
		if err == nil {
			return e, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// try runs the entry of a name such as "Advanced options>Debian, with Linux 6", each by title, ID or number.
func (g *grub) try(want string) (*Entry, error) {
	menu := g.menu
	for range maxNested {
		i, rest := find(menu, want)
		if len(menu) == 0 {
			return nil, fmt.Errorf("GRUB has no entry %q", want)
		}
		if i >= len(menu) { // GRUB takes the first for a number beyond its menu
			i, rest = 0, ""
		}
		it := menu[i]
		in := &grub{disk: g.disk, vars: maps.Clone(g.vars), funcs: g.funcs, left: g.left, status: true}
		in.vars["chosen"] = it.title
		// Ubuntu's cloud images first try without an initrd, and save this variable to use one after a panic.
		// Nothing is saved here, so the first try would be repeated for ever.
		in.vars["initrdfail"] = "1"
		if it.entry != nil {
			return it.entry.load(in.vars)
		}
		for n, a := range it.args {
			in.vars[strconv.Itoa(n+1)] = a
		}
		if err := in.run(it.body); err != nil {
			return nil, err
		}
		if !it.sub {
			return in.load(it.title, in.menu)
		}
		menu, want = in.menu, rest
	}
	return nil, errScript
}

// find looks for an entry in a menu; none is the first. A title may have a > of its own.
func find(menu []*item, want string) (index int, rest string) {
	for i, it := range menu {
		for _, name := range []string{it.id, it.title} {
			if name != "" && want == name {
				return i, ""
			}
			if after, ok := strings.CutPrefix(want, name+">"); ok && name != "" {
				return i, after
			}
		}
	}
	number, rest, _ := strings.Cut(want, ">")
	if n, err := strconv.Atoi(number); err == nil && n >= 0 {
		return n, rest
	}
	return 0, "" // GRUB takes the first for a name that is none
}

// load reads the files that an entry has named.
func (g *grub) load(title string, menu []*item) (*Entry, error) {
	switch {
	case g.kernel.on != nil:
	case g.other != "":
		return nil, fmt.Errorf("GRUB's entry %q starts %s, not Linux", title, g.other)
	case len(menu) > 0:
		return nil, fmt.Errorf("GRUB's entry %q opens another menu", title)
	default:
		return nil, fmt.Errorf("GRUB's entry %q names no kernel that exists on the disk", title)
	}
	return load(title, g.kernel, g.initrds, strings.Join(g.args, " "))
}

// run runs commands until one ends the list.
func (g *grub) run(list []command) error {
	for _, c := range list {
		if !g.spend(1) {
			return errEndless
		}
		if err := g.command(c); err != nil {
			return err
		}
		if g.ended > 0 {
			return nil
		}
	}
	return nil
}

// spend takes what something costs from the commands that are left.
func (g *grub) spend(n int) bool {
	*g.left -= n
	return *g.left >= 0
}

var errEndless = errors.New("GRUB's configuration runs for too long, and may have an endless loop")

func (g *grub) command(c command) error {
	if len(c.words) == 0 {
		return g.run(c.blocks[0])
	}
	switch first := c.words[0]; {
	case first.is("if"):
		return g.branch(c.blocks)
	case first.is("while", "until"):
		return g.loop(c.blocks, first.is("while"))
	}
	words := g.expand(c.words)
	if len(words) == 0 {
		return nil
	}
	negate := words[0] == "!" && len(words) > 1
	if negate {
		words = words[1:]
	}
	name, args := words[0], words[1:]
	switch {
	case name == "for" && len(c.blocks) == 1:
		return g.each(args, c.blocks[0])
	case name == "function" && len(args) == 1 && len(c.blocks) == 1:
		g.funcs[args[0]] = c.blocks[0]
		return nil
	case (name == "menuentry" || name == "submenu") && len(c.blocks) == 1:
		g.entry(args, c.blocks[0], name == "submenu")
		return nil
	case g.funcs[name] != nil:
		return g.call(g.funcs[name], args)
	case len(args) == 0 && strings.Contains(name, "="):
		name, args = "set", []string{name}
	}
	g.status = true
	if do := commands[name]; do != nil {
		if err := do(g, args); err != nil {
			return err
		}
	} else {
		g.skip(name)
	}
	g.status = g.status != negate
	return nil
}

func (g *grub) branch(blocks [][]command) error {
	for ; len(blocks) >= 2; blocks = blocks[2:] {
		if err := g.run(blocks[0]); err != nil || g.ended > 0 {
			return err
		}
		if g.status {
			return g.run(blocks[1])
		}
	}
	g.status = true
	if len(blocks) == 1 {
		return g.run(blocks[0])
	}
	return nil
}

func (g *grub) loop(blocks [][]command, while bool) error {
	for {
		if err := g.run(blocks[0]); err != nil || g.status != while {
			return err
		}
		if err := g.run(blocks[1]); err != nil || g.leave() {
			return err
		}
	}
}

// leave ends one block if that was asked for.
func (g *grub) leave() bool {
	if g.ended == 0 {
		return false
	}
	if g.ended == endLoop {
		g.ended = 0
	}
	return true
}

func (g *grub) each(args []string, body []command) error {
	if len(args) < 2 || args[1] != "in" {
		return errScript
	}
	for _, value := range args[2:] {
		if strings.Contains(value, "*") {
			g.disk.addCaveat("GRUB's configuration has the wildcard %.40q, which tandem does not expand", value)
		}
		g.vars[args[0]] = value
		if err := g.run(body); err != nil || g.leave() {
			return err
		}
	}
	return nil
}

func (g *grub) call(body []command, args []string) error {
	old := map[string]string{}
	for i := range 10 {
		n := strconv.Itoa(i + 1)
		old[n] = g.vars[n]
		if delete(g.vars, n); i < len(args) {
			g.vars[n] = args[i]
		}
	}
	if !g.spend(10) {
		return errEndless
	}
	err := g.run(body)
	g.ended = 0
	for i := range 10 {
		n := strconv.Itoa(i + 1)
		g.vars[n] = old[n]
	}
	return err
}

// entry adds one to the menu. Its options take a value each, but for one.
func (g *grub) entry(args []string, body []command, sub bool) {
	it := &item{body: body, sub: sub}
	for i := 0; i < len(args); i++ {
		option, value, joined := strings.Cut(args[i], "=")
		if !strings.HasPrefix(option, "--") {
			it.args = append(it.args, args[i])
			continue
		}
		if option == "--unrestricted" {
			continue
		}
		if !joined && i+1 < len(args) {
			i++
			value = args[i]
		}
		if option == "--id" {
			it.id = value
		}
	}
	if len(it.args) > 0 && len(g.menu) < maxMenu {
		it.title = it.args[0]
		it.args = it.args[1:]
		g.menu = append(g.menu, it)
	}
}

// expand puts values in the place of variables. What is not quoted is split, and nothing then is no word.
func (g *grub) expand(words []word) (out []string) {
	total := 0
	g.spend(len(words) / wordsPerCommand)
	for _, w := range words {
		text, open := "", false // a word has begun
		for _, p := range w {
			value := p.text
			if p.variable {
				value = g.value(p.text)
			}
			if total += len(value); total > maxValue {
				return out
			}
			g.spend(len(value) / bytesPerCommand)
			if !p.variable || p.quoted {
				text, open = text+value, true
				continue
			}
			for i, field := range strings.FieldsFunc(value, isSpace) {
				if i > 0 || open && isSpace(rune(value[0])) {
					out = append(out, text)
					text = ""
				}
				text, open = text+field, true
			}
			if open && value != "" && isSpace(rune(value[len(value)-1])) {
				out = append(out, text)
				text, open = "", false
			}
		}
		if open {
			out = append(out, text)
		}
	}
	return out
}

func isSpace(r rune) bool { return r == ' ' || r == '\t' || r == '\n' }

func (g *grub) value(name string) string {
	if name == "?" {
		return map[bool]string{true: "0", false: "1"}[g.status]
	}
	return g.vars[name]
}

// find tells where a path leads: (device)/path, or /path on $root.
func (g *grub) find(name string) (file, bool) {
	if !g.spend(commandsPerLook) {
		return file{}, false
	}
	device := g.vars["root"]
	if rest, ok := strings.CutPrefix(name, "("); ok {
		device, name, _ = strings.Cut(rest, ")")
	}
	v := g.disk.device(device)
	if v == nil {
		g.disk.addCaveat("GRUB's configuration reads from the device %.60q, which tandem cannot read", device)
	}
	return file{v, path.Join("/", name)}, v != nil
}
