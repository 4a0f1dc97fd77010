// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"tandem/client"
	"tandem/internal/cli/bisect"
)

// AddArchive adds the archive offsite, confirms its key, and returns the file with that.
func (l *Lab) AddArchive(address string, flags ...string) (keyFile string) {
	l.T.Helper()
	keyFile = l.Path("offsite.key")
	l.Must(os.WriteFile(keyFile, []byte(l.Ask("a", append([]string{"archive", "add", "offsite", address}, flags...)...)), 0o600))
	l.Ask("a", "archive", "confirm", "offsite", "--key-file", keyFile)
	return keyFile
}

// Archived waits until a VM's archive has a time.
func (l *Lab) Archived(host, vm string, t time.Time) {
	l.T.Helper()
	l.Until("the archive of "+vm, 5*time.Minute, func() bool { a := l.VM(host, vm).Archive; return a != nil && a.Saved.After(t) })
}

func (l *Lab) Timeline(host, vm string) (t client.Timeline) {
	l.T.Helper()
	l.Must(json.Unmarshal([]byte(l.Ask(host, "archive", "history", vm, "--format", "json")), &t))
	return t
}

func TimeArgument(t time.Time) string { return t.Format(time.RFC3339Nano) }

var Counted = regexp.MustCompile(`counted=(\d+)\.`)

// Count runs a command in a guest that prints a number.
func (l *Lab) Count(host, vm, command string) int {
	l.T.Helper()
	con := l.Console(host, vm)
	defer func() { _ = con.Cmd.Process.Kill() }() // the end of its input does not end it, and a console has room for 16 viewers
	mark := fmt.Sprint(time.Now().UnixNano())
	con.Ask("echo "+mark+"$((1+1))", mark+"2")
	con.TypeLine("echo " + mark + "$((1+2)) counted=$(" + command + ").")
	line := con.Expect(mark + "3")
	found := Counted.FindStringSubmatch(line)
	if found == nil {
		l.Fatalf("%s in %s: %s", command, vm, line)
	}
	return Must(strconv.Atoi(found[1]))
}

// Discard stops and deletes a VM.
func (l *Lab) Discard(host, vm string) {
	l.T.Helper()
	l.Ask(host, "stop", vm, "--yes")
	l.Ask(host, "delete", vm, "--delete-disks", "--yes")
}

// Span is the time in which something has happened.
type Span struct{ From, Until time.Time }

// InOwnSecond does something in a second of its own.
func InOwnSecond(do func()) Span {
	time.Sleep(1200 * time.Millisecond)
	from := time.Now()
	do()
	return Span{from, time.Now()}
}

// EndsAt reports whether t can be the first whole second that has it.
func (s Span) EndsAt(t time.Time) bool {
	return t.After(s.From) && t.Before(s.Until.Add(1200*time.Millisecond))
}

func (l *Lab) Bisects(damage Span, args ...string) (r bisect.Result) {
	l.T.Helper()
	began := time.Now()
	l.Must(json.Unmarshal([]byte(l.Ask("a", append([]string{"archive", "bisect", "--format", "json"}, args...)...)), &r))
	if l.T.Logf("%d steps in %v", len(r.Steps), time.Since(began)); !damage.EndsAt(r.Bad) || r.Bad.Sub(r.Good) > time.Second {
		l.T.Errorf("the damage was between %v and %v: %+v", damage.From, damage.Until, r)
	}
	return r
}

// AwaitPutBack waits until files can be put back into a VM.
func (l *Lab) AwaitPutBack(vm string) {
	l.Until("the guest agent", Patience, func() bool { return l.VM("w", vm).Agent != nil })
	l.Archived("w", vm, time.Now())
}
