// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"os/exec"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
)

// Ask asks a host's daemon, and fails the test if it refuses.
func (l *Lab) Ask(host string, args ...string) string {
	l.T.Helper()
	out, diag, code := l.Try(host, args...)
	if code != 0 {
		l.Fatalf("tandem %s on %s: exit %d: %s%s", strings.Join(args, " "), host, code, out, diag)
	}
	return out
}

// Try asks a host's daemon. It asks again if a stall of this machine's drive has silenced etcd.
func (l *Lab) Try(host string, args ...string) (stdout, stderr string, code int) {
	watchDrive()
	began := time.Now().Add(-electionTime)
	out, diag, code := l.TryOnce(host, args...)
	for tries := 1; code == 1 && tries < 3 && driveStalled(began) && strings.Contains(diag, etcd.ErrSilent.Error()); tries++ {
		Retry(l.T, "a stall of this machine's drive has silenced etcd during tandem "+args[0])
		Eventually(time.Minute, longStall/2, func() bool { return !driveStalled(time.Now().Add(-electionTime)) })
		out, diag, code = l.TryOnce(host, args...)
	}
	return out, diag, code
}

func (l *Lab) TryOnce(host string, args ...string) (stdout, stderr string, code int) {
	cmd := exec.Command(Binary(l.T), append(args, "--run", l.Path(host, "run"))...)
	var out, diag bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &diag
	_ = cmd.Run()
	return out.String(), diag.String(), cmd.ProcessState.ExitCode()
}

// AskUntilAccepted asks until the daemon agrees: it may still wait for a lease to lapse.
func (l *Lab) AskUntilAccepted(host string, args ...string) {
	l.T.Helper()
	last := ""
	l.Until("tandem "+strings.Join(args, " "), time.Minute, func() bool {
		_, diag, code := l.Try(host, args...)
		if code != 0 && diag != last {
			last = diag
			l.T.Logf("tandem %s: exit %d: %s", strings.Join(args, " "), code, diag)
		}
		return code == 0
	})
}

// AwaitWarning waits until a host's status shows a kind of condition, or no longer shows it. Nothing may be critical then.
func (l *Lab) AwaitWarning(host string, kind client.ConditionKind, shown bool) {
	l.T.Helper()
	l.Until("a change of "+string(kind), Patience, func() bool {
		out, _, code := l.Try(host, "status")
		return code <= 1 && strings.Contains(out, "["+string(kind)) == shown
	})
}

// Refused checks that a command fails and says all of some things.
func (l *Lab) Refused(host, command string, says ...string) {
	l.T.Helper()
	_, diag, code := l.Try(host, strings.Fields(command)...)
	for _, text := range says {
		if code == 0 || !strings.Contains(diag, text) {
			l.Fatalf("tandem %s: exit %d, want a refusal with %q: %s", command, code, text, diag)
		}
	}
}
