// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cli/demo"
)

// RunDemo runs the demo and returns its summary.
func RunDemo(t *testing.T, args ...string) demo.Summary {
	t.Helper()
	out, diag, code := Tandem(t, append([]string{"demo", "--format", "json"}, args...)...)
	if code != 0 {
		t.Fatalf("exit code %d:\n%s%s", code, out, diag)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	var s demo.Summary
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &s); err != nil {
		t.Fatalf("the last line is no object: %v:\n%s", err, out)
	}
	t.Log(out)
	return s
}

func CheckDemo(t *testing.T, s demo.Summary) {
	t.Helper()
	if s.Acknowledged == 0 || s.Lost != 0 || s.Reconnects != 0 {
		t.Errorf("%d writes acknowledged, %d lost, %d reconnects", s.Acknowledged, s.Lost, s.Reconnects)
	}
}

// HookedVariable names the program that is built with the tag testhooks.
const HookedVariable = "TANDEM_HOOKED"

// DaemonBinary returns the program for the daemons of a lab. A trial has the machine to itself, and needs no hooks.
func DaemonBinary(t *testing.T) string {
	t.Helper()
	if hooked := os.Getenv(HookedVariable); hooked != "" && !tier.IsTrial() {
		return hooked
	}
	return Binary(t)
}

// Binary returns the shipped program.
func Binary(t *testing.T) string {
	t.Helper()
	path := os.Getenv("TANDEM")
	if path == "" {
		t.Fatal("TANDEM does not name the binary: run make e2e")
	}
	return path
}

// Tandem runs a command and returns its output and exit code.
func Tandem(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, Binary(t), args...)
	var out, diag bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &diag
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatalf("tandem %s: %v", strings.Join(args, " "), err)
	}
	return out.String(), diag.String(), cmd.ProcessState.ExitCode()
}

// Run runs a program of the host and returns its output.
func Run(t *testing.T, args ...string) []byte {
	t.Helper()
	out, err := exec.Command(args[0], args[1:]...).Output()
	if err != nil {
		t.Fatalf("%v: %v", args, err)
	}
	return out
}

func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
