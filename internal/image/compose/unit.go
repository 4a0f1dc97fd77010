// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/image/origin"
)

// job is a job of the old machine that touches the stack. tandem only reads it, because stopping or starting a unit runs commands
// that may remove containers.
type job struct {
	origin.Job
	file     string              // that has its text, for people
	starts   bool                // it can start the stack
	settings map[string][]string // of a unit, with its drop-ins, and with systemd's ActiveState and NeedDaemonReload if systemd answers
}

// printUnit prints the path of a unit's file, and then its settings. The unit of a package is found through the link that enables it.
const printUnit = `dir=${1%/*} name=${1##*/} file=$1 dirs=${1%/*}
for link in "$dir"/*.wants/"$name"; do [ -e "$file" ] || file=$(readlink -f -- "$link"); done
[ "$dir" != /etc/systemd/system ] || dirs="/usr/lib/systemd/system
/run/systemd/system
$dir"
echo "$file"; cat -- "$file" || exit
echo "$dirs" | while read -r d; do
	for f in "$d"/service.d/*.conf "$d/${name%%@*}@.service.d"/*.conf "$d/$name.d"/*.conf; do [ ! -f "$f" ] || { echo; cat -- "$f" || exit; }; done
done || exit
echo; case $dir in */system) systemctl show --property=ActiveState,NeedDaemonReload -- "$name" 2>/dev/null || true ;; esac`

// detaches matches the flags with which docker compose up leaves its containers running in the background.
var detaches = regexp.MustCompile(`^(-[a-zA-Z]*d[a-zA-Z]*|--detach|--wait)$`)

func (j *job) readUnit(ctx context.Context, from *origin.Machine) error {
	out, err := from.Output(ctx, "sh", "-c", printUnit, "sh", j.Path)
	if err != nil {
		return fmt.Errorf("%s can't be read (%w)", j.Path, err)
	}
	file, text, _ := strings.Cut(string(out), "\n")
	j.file, j.settings = file, map[string][]string{}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		key, value, _ := strings.Cut(line, "=")
		if key, value = strings.TrimSpace(key), strings.TrimSpace(value); value == "" { // that resets a list
			delete(j.settings, key)
		} else {
			j.settings[key] = append(j.settings[key], value)
		}
	}
	return nil
}

func (j *job) isUnit() bool { return path.Ext(j.Path) == ".service" }

// is reports whether the last assignment of a setting has one of some values.
func (j *job) is(key string, values ...string) bool {
	list := j.settings[key]
	return len(list) > 0 && slices.Contains(values, list[len(list)-1])
}

func (j *job) stopCommands() []string {
	return slices.Concat(j.settings["ExecStop"], j.settings["ExecStopPost"])
}

// followsStack reports whether the job is a unit that runs Docker in the foreground, and so ends when the containers stop.
func (j *job) followsStack() bool {
	words := slices.Concat(j.Words, j.Script)
	up, start := slices.Index(words, "up"), slices.Index(words, "start")
	return j.isUnit() && (up >= 0 && !slices.ContainsFunc(words[up:], detaches.MatchString) || start >= 0 && hasAny(words[start:], "-a", "--attach"))
}

// restartsStack reports whether systemd would run the unit again after the containers have stopped.
func (j *job) restartsStack() bool {
	loops := j.is("Restart", "always", "on-success") && !j.is("RemainAfterExit", "yes", "true", "on", "1")
	return loops || j.followsStack() && j.settings["Restart"] != nil && !j.is("Restart", "no")
}

func (j *job) removesContainers() bool {
	return removesContainers(slices.Concat(j.Words, j.Script, strings.Fields(strings.Join(j.stopCommands(), " "))))
}

func removesContainers(words []string) bool {
	for i, word := range words {
		isDockers := i > 0 && (hasAny(words[i-1:i], "compose", "container", "volume", "system") || runsDocker(words[i-1:i]))
		if word == "down" || isDockers && (word == "rm" || word == "prune") {
			return true
		}
	}
	return false
}

// stopsSafely reports whether stopping the unit is known to run nothing but Docker's stop commands.
func (j *job) stopsSafely() bool {
	isOther := func(command string) bool {
		words := strings.Fields(command)
		return !runsDocker([]string{strings.TrimPrefix(words[0], "-")}) || !hasAny(words, "stop") || hasAny(words, ";")
	}
	return !j.is("NeedDaemonReload", "yes") && !j.removesContainers() && !slices.ContainsFunc(j.stopCommands(), isOther)
}

// guardStop refuses to stop a stack if its unit would then remove the containers, or start them again. Compose in the foreground ends
// when its containers stop. systemd then runs the unit's ExecStop, and may restart the unit.
func (b *build) guardStop(j job) {
	const reload = "run systemctl daemon-reload, which leaves the stack running"
	p := b.project
	isActive := j.is("ActiveState", "active", "activating") || len(running(b.stack.containers)) > 0 && !j.is("ActiveState", "inactive", "failed")
	switch {
	case isActive && j.followsStack() && j.removesContainers():
		p.refuse(p.from.Name, "%s would remove the containers as soon as they are stopped for the copy: take its down, rm and prune commands out, set Restart=no, and %s", j.file, reload)
	case isActive && j.restartsStack():
		p.refuse(p.from.Name, "%s would start the stack again as soon as it is stopped for the copy: set Restart=no in that unit, and %s", j.file, reload)
	case isActive && j.followsStack() && j.is("NeedDaemonReload", "yes"):
		p.refuse(p.from.Name, "%s has changed since systemd read it, so it may still remove or restart the containers when they stop: %s", j.file, reload)
	case j.removesContainers():
		p.warn(p.from.Name, "%s can remove the containers with their own files, for example at a shutdown: replace its down, rm and prune commands with stop, to keep the way back", j.file)
	}
}
