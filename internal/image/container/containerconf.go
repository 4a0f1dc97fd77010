// SPDX-License-Identifier: Apache-2.0

package container

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// What of a container image's configuration needs more than a line: see "Properties" in the
// OCI image specification's config.md.

// signals are those that programs are asked to end by (signal(7), for RISC-V).
var signals = map[string]int{"HUP": 1, "INT": 2, "QUIT": 3, "ABRT": 6, "KILL": 9, "USR1": 10, "USR2": 12, "ALRM": 14, "TERM": 15, "CONT": 18, "STOP": 19,
	"WINCH": 28, "PWR": 30, "RTMIN": 34, "RTMAX": 64}

// signalNumber reads SIGQUIT, QUIT, 3 or SIGRTMIN+3; none is SIGTERM.
func signalNumber(s string) (n int, ok bool) {
	if s == "" {
		return signals["TERM"], true
	}
	if n, err := strconv.Atoi(s); err == nil && n > 0 && n <= signals["RTMAX"] {
		return n, true
	}
	name := strings.TrimPrefix(strings.ToUpper(s), "SIG")
	if i := strings.IndexAny(name, "+-"); i > 0 && strings.HasPrefix(name, "RT") {
		n, _ = strconv.Atoi(name[i:]) // no number leaves 0
		name = name[:i]
	}
	if base := signals[name]; base > 0 && base+n > 0 && base+n <= signals["RTMAX"] {
		return base + n, true
	}
	return signals["TERM"], false
}

// hosts adds to the image's own names those that programs expect.
func (r containerRoot) hosts(host string) {
	text := r.Text("/etc/hosts")
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	for _, want := range []struct{ address, name string }{{"127.0.0.1", "localhost"}, {"::1", "localhost"}, {"127.0.1.1", host}} {
		if !slices.ContainsFunc(strings.Split(text, "\n"), func(line string) bool {
			line, _, _ = strings.Cut(line, "#")
			f := strings.Fields(line)
			return len(f) > 1 && slices.Contains(f[1:], want.name) && (want.name == host || f[0] == want.address)
		}) {
			text += want.address + " " + want.name + "\n"
		}
	}
	r.File("/etc/hosts", 0o644, text)
}

// known gives a user that is only a number a line in /etc/passwd: who starts the program
// looks there for the groups.
func (r containerRoot) known(u user) {
	if r.account("/etc/passwd", strconv.FormatUint(u.uid, 10)) == nil {
		r.Add("/etc/passwd", 0o644, fmt.Sprintf("user%d:x:%d:%d::%s:/bin/sh\n", u.uid, u.uid, u.gid, u.home))
	}
}

// lost is what the image asks for and the guest doesn't have.
func (r containerRoot) lost(config *v1.ConfigFile) (list []string) {
	if h := config.Config.Healthcheck; h != nil && len(h.Test) > 0 && h.Test[0] != "NONE" {
		list = append(list, "its health check, "+strings.Join(h.Test[min(1, len(h.Test)-1):], " "))
	}
	return list
}
