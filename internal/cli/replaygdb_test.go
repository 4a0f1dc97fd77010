// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tooltest"
	"tandem/internal/core/replay/replaytest"
	"tandem/internal/host/process"
	"tandem/internal/machine/core"
	"tandem/internal/machine/machinetest"
)

// debugged serves debuggers over a recording of the guest of machinetest, and returns where.
func debugged(t *testing.T) (addr string, done <-chan error) {
	t.Helper()
	cfg := machinetest.On(t, core.RISCV64, 2, "-DROUNDS=12")
	description, err := process.Describe(cfg)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "guest.log")
	if err := os.WriteFile(path, replaytest.Record(t, cfg, 60_000, description), 0o600); err != nil {
		t.Fatal(err)
	}
	e, err := (&engineFlags{given: client.Spec{Engine: defaultEngine(), CodeCache: 1 << 20}}).open()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	out, in := io.Pipe()
	end, served := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(served)
		err := debugFile(ctx, path, ":0", e, in, io.Discard)
		in.CloseWithError(errors.Join(err, io.EOF))
		end <- err
	}()
	t.Cleanup(func() { cancel(); <-served })
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(strings.TrimPrefix(line, "gdb: target remote")), end
}

// GDB finds out who wrote a variable, by going back.
func TestGDB(t *testing.T) {
	gdb, err := exec.LookPath("gdb-multiarch")
	if err != nil {
		tooltest.Missing(t, "gdb-multiarch is not installed: apt install gdb-multiarch")
	}
	elf := filepath.Join(t.TempDir(), "guest")
	if err := os.WriteFile(elf, machinetest.Program(t, "guest.c", "-DROUNDS=12"), 0o600); err != nil {
		t.Fatal(err)
	}
	addr, done := debugged(t)
	args := []string{"-nx", "-batch", "-ex", "set confirm off", elf, "-ex", "target remote " + addr}
	for _, c := range []string{
		"break trap", "continue", "continue", "delete",
		"watch *(long *)&ticks", "continue", "reverse-continue", "x/i $pc", "delete",
		"break enter", "reverse-continue", "reverse-stepi", "stepi",
		"set $step = 100", "print $step", "set $a0 = 1", "info threads", "monitor where", "kill",
	} {
		args = append(args, "-ex", "echo > "+strings.ReplaceAll(c, "$", "\\$")+"\\n", "-ex", c)
	}
	out, err := exec.CommandContext(t.Context(), gdb, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{
		`hit Breakpoint 1, \S+ in trap \(\)`,
		`Old value = 0\nNew value = 1\n\S+ in trap`,
		`Old value = 1\nNew value = 0\n\S+ in trap`,
		`=> \S+ <trap\+\d+>:\s+sd\s`, // who wrote it
		`hit Breakpoint 3, \S+ in enter \(\)`,
		`> print \$step\n\$1 = 100\n`,
		`> set \$a0 = 1\n.*can't be changed`,
		`Thread 2 \(CPU 1, M-mode\)`,
		`step 100, `,
	} {
		if !regexp.MustCompile(want).Match(out) {
			t.Errorf("%s is missing:\n%s", want, out)
		}
	}
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("kill does not end it")
	}
}

// One client is served at a time; the next finds the recording where the last has left it.
func TestOneDebugger(t *testing.T) {
	addr, _ := debugged(t)
	ask := func(c net.Conn, packet, want string) {
		t.Helper()
		if _, err := io.WriteString(c, packet); err != nil {
			t.Fatal(err)
		}
		b := make([]byte, len(want))
		if _, err := io.ReadFull(c, b); err != nil || string(b) != want {
			t.Fatalf("%s: the answer is %q, %v, want %q", packet, b, err, want)
		}
	}
	dial := func() net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	first := dial()
	ask(first, "$s#73", "+$T05thread:1;#d7")
	if b, err := io.ReadAll(dial()); len(b) > 0 || err != nil && !strings.Contains(err.Error(), "reset") {
		t.Errorf("a second client is told %q, %v", b, err)
	}
	ask(first, "$D#44", "+$OK#9a")
	if _, err := io.ReadAll(first); err != nil {
		t.Error(err)
	}
}

// An interrupt is seen among what else a client has sent, and so is its end.
func TestInterrupt(t *testing.T) {
	ours, theirs := net.Pipe()
	d := newDebugger(ours)
	if d.interrupted() {
		t.Error("interrupted by nobody")
	}
	if _, err := theirs.Write([]byte("+\x03$")); err != nil {
		t.Fatal(err)
	}
	for !d.interrupted() {
	}
	if b, err := d.ReadByte(); b != '$' || err != nil {
		t.Errorf("behind the interrupt is %q, %v", b, err)
	}
	theirs.Close()
	for !d.interrupted() {
	}
	d.close()
}
