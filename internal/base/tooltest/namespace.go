// SPDX-License-Identifier: Apache-2.0

package tooltest

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// Isolated reports whether a test runs in a network namespace of its own. If not, it runs the test in one, and in new namespaces of
// the kinds that the flags of clone(2) add.
func Isolated(t *testing.T, flags uintptr) bool {
	t.Helper()
	const inside = "TANDEM_ISOLATED_TEST"
	if os.Getenv(inside) == t.Name() {
		return true
	}
	if os.Getuid() != 0 {
		t.Skip("making devices needs root")
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^")+"$")
	cmd.Env = append(os.Environ(), inside+"="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | flags}
	if flags&syscall.CLONE_NEWPID == 0 { // the first process of a namespace sees no parent, and Go would take that for its death
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	if out, err := cmd.CombinedOutput(); errors.Is(err, syscall.EPERM) {
		t.Skip("no right to make namespaces")
	} else if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// IP runs some commands of ip(8), and returns their output.
func IP(t testing.TB, lines ...string) string {
	t.Helper()
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("ip %.200q: %v: %s", lines, err, out)
	}
	return string(out)
}
