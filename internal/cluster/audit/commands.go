// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Command names the command of tandem that makes a kind of request.
type Command struct {
	Route    string // the pattern of the route
	Argument string // if it is not empty, the request has this argument, which the command implies
	Name     string
}

// anyArgument does not match a request that was denied before its arguments were read.
const anyArgument = "*"

// transport are the arguments that a client adds by itself, and whose names say nothing to people. The entry's request still has them.
var transport = []string{"escaped=*", "task=*", "spec=*", "from_image=*"}

// Commands is a table in which the first row that matches counts.
type Commands []Command

// Variants are the commands that share a route, and differ in an argument. The other commands are in the table of routes.
var Variants = Commands{
	{"POST /v1/cluster/dead", "dry_run=true", "cluster dead --dry-run"},
	{"POST /v1/rewinds", "restore=true", "archive restore"},
	{"POST /v1/rewinds/plan", "restore=true", "archive restore --dry-run"},
	{"PATCH /v1/nodes/{name}", "dead=true", "cluster dead"},
	{"PATCH /v1/nodes/{name}", "evacuation=evacuate", "cluster evacuate"},
	{"PATCH /v1/nodes/{name}", "evacuation=force", "cluster evacuate --force"},
	{"PATCH /v1/nodes/{name}", "cordoned=false", "cluster restore"},
	{"DELETE /v1/nodes/{name}", "revoke=yes", "cluster certificates revoke"},
	{"PATCH /v1/vms/{name}", "power=true", "start"},
	{"PATCH /v1/vms/{name}", "power=false", "stop"},
	{"PATCH /v1/vms/{name}", "ft=true", "ft enable"},
	{"PATCH /v1/vms/{name}", "ft=false", "ft disable"},
	{"PATCH /v1/vms/{name}", anyArgument, "set"},
}

// Of translates the request of an entry into the command that makes it, followed by the request's other arguments.
// It returns "" if no command does. The client is not asked for its command, because it could lie.
func (table Commands) Of(request string) string {
	words := word.FindAllString(request, -1)
	if len(words) < 2 {
		return ""
	}
	route, arguments := words[0]+" "+words[1], words[2:]
	for _, c := range table {
		names, matches := c.match(route)
		if !matches || !c.fits(arguments) {
			continue
		}
		name, flag, hasFlag := strings.Cut(c.Name, " --")
		text := strings.Join(append([]string{name}, names...), " ")
		if hasFlag {
			text += " --" + flag
		}
		if rest := slices.DeleteFunc(arguments, func(a string) bool { return a == c.Argument || slices.Contains(transport, a) }); len(rest) > 0 {
			text += " (" + strings.Join(rest, " ") + ")"
		}
		return text
	}
	return ""
}

// match reports whether a method and a path are the command's, and returns the parts of the path that its wildcards stand for.
func (c Command) match(route string) (names []string, matches bool) {
	want, got := strings.Split(c.Route, "/"), strings.Split(route, "/")
	if len(want) != len(got) {
		return nil, false
	}
	for i := range want {
		if strings.HasPrefix(want[i], "{") {
			names = append(names, readable(got[i]))
		} else if want[i] != got[i] {
			return nil, false
		}
	}
	return names, true
}

// readable decodes a part of a path, unless the result could pass for several words.
func readable(part string) string {
	if name, err := url.PathUnescape(part); err == nil && plainName.MatchString(name) {
		return name
	}
	return part
}

var plainName = regexp.MustCompile(`^[\w./:+@=-]+$`)

func (c Command) fits(arguments []string) bool {
	if c.Argument == anyArgument {
		return len(arguments) > 0
	}
	return c.Argument == "" || slices.Contains(arguments, c.Argument)
}

// word matches up to the next space outside quotes, so that a quoted value can't pass for another argument.
var word = regexp.MustCompile(`(?:[^ "]|"(?:[^"\\]|\\.?)*(?:"|$))+`)

// createdVM returns the new VM that a clone, an import or a rewind names, or "".
func createdVM(request string) string {
	words := word.FindAllString(request, -1)
	if len(words) < 2 {
		return ""
	}
	key := map[string]string{"clone": "name=", "import": "name=", "rewind": "as="}[path.Base(words[1])]
	for _, argument := range words[2:] {
		if vm, names := strings.CutPrefix(argument, key); names && key != "" {
			return vm
		}
	}
	return ""
}
