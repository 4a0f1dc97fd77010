// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// Command names the command of tandem that makes a kind of request.
type Command struct {
	Route    string // a * stands for one part of the path
	Argument string // if it is not empty, the request has this argument, which the command implies
	Name     string
}

// anyArgument does not match a request that was denied before its arguments were read.
const anyArgument = "*"

// Commands has a row for each route that the trail records. The first row that matches counts.
var Commands = []Command{
	{"POST /v1/archives", "", "archive add"},
	{"DELETE /v1/archives/*", "", "archive remove"},
	{"POST /v1/archives/*/confirm", "", "archive confirm"},
	{"POST /v1/certificates/rotate", "", "cluster certificates rotate"},
	{"GET /v1/cluster/backup", "", "cluster backup"},
	{"POST /v1/cluster/confirm", "", "cluster confirm"},
	{"POST /v1/cluster/continue", "", "cluster dead"},
	{"POST /v1/cluster/dead", "dry_run=true", "cluster dead --dry-run"},
	{"POST /v1/cluster/dead", "", "cluster dead"},
	{"POST /v1/cluster/init", "", "cluster init"},
	{"POST /v1/cluster/join", "", "cluster join"},
	{"POST /v1/cluster/leave", "", "cluster leave"},
	{"PATCH /v1/cluster/options", "", "cluster set"},
	{"POST /v1/cluster/restore", "", "cluster recover"},
	{"POST /v1/cluster/shutdown", "", "cluster shutdown"},
	{"POST /v1/cluster/start", "", "cluster start"},
	{"POST /v1/cluster/succeed", "", "cluster recover"},
	{"POST /v1/cluster/token", "", "cluster token"},
	{"DELETE /v1/cluster/token", "", "cluster token --withdraw"},
	{"DELETE /v1/disks/*", "", "disk delete"},
	{"PUT /v1/fence-devices/*", "", "fence set"},
	{"DELETE /v1/fence-devices/*", "", "fence delete"},
	{"POST /v1/fence-devices/*/test", "", "fence test"},
	{"POST /v1/here/accept-drive", "", "disk accept-drive"},
	{"POST /v1/here/prepare-reboot", "", "cluster prepare-reboot"},
	{"PUT /v1/mutes/*", "", "mute"},
	{"DELETE /v1/mutes/*", "", "unmute"},
	{"PATCH /v1/nodes/*", "dead=true", "cluster dead"},
	{"PATCH /v1/nodes/*", "evacuation=evacuate", "cluster evacuate"},
	{"PATCH /v1/nodes/*", "evacuation=force", "cluster evacuate --force"},
	{"PATCH /v1/nodes/*", "cordoned=false", "cluster restore"},
	{"DELETE /v1/nodes/*", "revoke=yes", "cluster certificates revoke"},
	{"DELETE /v1/nodes/*", "", "cluster remove"},
	{"PUT /v1/notifications/*", "", "notify add"},
	{"DELETE /v1/notifications/*", "", "notify remove"},
	{"POST /v1/notifications/*/test", "", "notify test"},
	{"POST /v1/snapshots/import", "", "snapshot import"},
	{"POST /v1/tasks/*/cancel", "", "task cancel"},
	{"POST /v1/tokens", "", "cluster token create"},
	{"DELETE /v1/tokens/*", "", "cluster token revoke"},
	{"POST /v1/vms", "", "create"},
	{"PATCH /v1/vms/*", "power=true", "start"},
	{"PATCH /v1/vms/*", "power=false", "stop"},
	{"PATCH /v1/vms/*", "ft=true", "ft enable"},
	{"PATCH /v1/vms/*", "ft=false", "ft disable"},
	{"PATCH /v1/vms/*", anyArgument, "set"},
	{"DELETE /v1/vms/*", "", "delete"},
	{"POST /v1/vms/*/accept", "", "ft accept"},
	{"PUT /v1/vms/*/address-agent", "", "address set"},
	{"DELETE /v1/vms/*/address-agent", "", "address delete"},
	{"POST /v1/vms/*/address-agent/test", "", "address test"},
	{"GET /v1/vms/*/archive/file", "", "archive fetch"},
	{"GET /v1/vms/*/archive/files", "", "archive fetch"}, // and each other command that reads files
	{"GET /v1/vms/*/archive/listing", "", "archive ls"},
	{"POST /v1/vms/*/archive/put-back", "", "archive put-back"},
	{"GET /v1/vms/*/archive/recording", "", "archive recording"},
	{"GET /v1/vms/*/archive/search", "", "archive open"}, // and archive bisect
	{"GET /v1/vms/*/archive/tar", "", "archive fetch --tar"},
	{"POST /v1/vms/*/archive/verify", "", "archive verify"},
	{"GET /v1/vms/*/archive/versions", "", "archive versions"},
	{"POST /v1/vms/*/attach", "", "disk attach"},
	{"PUT /v1/vms/*/cdrom", "", "cdrom insert"},
	{"DELETE /v1/vms/*/cdrom", "", "cdrom eject"},
	{"POST /v1/vms/*/clone", "", "clone"},
	{"GET /v1/vms/*/console", "", "console"},
	{"POST /v1/vms/*/detach", "", "disk detach"},
	{"POST /v1/vms/*/disk-move", "", "disk move"},
	{"DELETE /v1/vms/*/disk-move", "", "disk move --cancel"},
	{"PUT /v1/vms/*/link", "", "link"},
	{"POST /v1/vms/*/memory", "", "memory"},
	{"POST /v1/vms/*/move", "", "migrate"},
	{"POST /v1/vms/*/outages", "", "cluster recover"},
	{"POST /v1/vms/*/pin", "", "image pin"},
	{"GET /v1/vms/*/recording", "", "record"},
	{"POST /v1/vms/*/reset", "", "reset"},
	{"POST /v1/vms/*/resize", "", "disk resize"},
	{"POST /v1/vms/*/rewind", "", "rewind"},
	{"PUT /v1/vms/*/schedule", "", "snapshot schedule"},
	{"DELETE /v1/vms/*/schedule", "", "snapshot schedule --off"},
	{"GET /v1/vms/*/screen", "", "screen"},
	{"GET /v1/vms/*/screenshot", "", "screenshot"},
	{"POST /v1/vms/*/secrets", "", "secret set"},
	{"DELETE /v1/vms/*/secrets", "", "secret delete"},
	{"POST /v1/vms/*/shutdown", "", "shutdown"},
	{"POST /v1/vms/*/snapshots", "", "snapshot create"},
	{"DELETE /v1/vms/*/snapshots/*", "", "snapshot delete"},
	{"GET /v1/vms/*/snapshots/*/export", "", "snapshot export"},
	{"POST /v1/vms/*/snapshots/*/restore", "", "snapshot restore"},
	{"POST /v1/vms/*/start-stale", "", "start --from-stale"},
	{"PUT /v1/vms/*/template", "", "template"},
	{"POST /v1/vms/*/test-failover", "", "ft test-failover"},
	{"POST /v1/vms/*/verify", "", "disk verify"},
	{"DELETE /v1/vms/*/verify", "", "disk verify --cancel"},
	{"PUT /v1/vms/*/verify-schedule", "", "disk verify --every"},
}

// CommandOf translates the request of an entry into the command that makes it, followed by the request's other arguments.
// It returns "" if no command does. The client is not asked for its command, because it could lie.
func CommandOf(request string) string {
	words := word.FindAllString(request, -1)
	if len(words) < 2 {
		return ""
	}
	route, arguments := words[0]+" "+words[1], words[2:]
	for _, c := range Commands {
		names, matches := c.match(route)
		if !matches || !c.fits(arguments) {
			continue
		}
		name, flag, hasFlag := strings.Cut(c.Name, " --")
		text := strings.Join(append([]string{name}, names...), " ")
		if hasFlag {
			text += " --" + flag
		}
		if rest := slices.DeleteFunc(arguments, func(a string) bool { return a == c.Argument }); len(rest) > 0 {
			text += " (" + strings.Join(rest, " ") + ")"
		}
		return text
	}
	return ""
}

// match reports whether a method and a path are the command's, and returns the parts of the path that its stars stand for.
func (c Command) match(route string) (names []string, matches bool) {
	want, got := strings.Split(c.Route, "/"), strings.Split(route, "/")
	if len(want) != len(got) {
		return nil, false
	}
	for i := range want {
		if want[i] == "*" {
			names = append(names, got[i])
		} else if want[i] != got[i] {
			return nil, false
		}
	}
	return names, true
}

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
