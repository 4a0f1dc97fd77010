// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package guest tests what a guest meets: processors, firmware, devices, networks, images and recordings.
package guest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/host/codemem"
	"tandem/test/lab"
)

// A stock Debian kernel boots with 1, 2 and 4 harts; reboot and poweroff in the guest work.
func TestHarts(t *testing.T) {
	t.Parallel()
	for _, n := range []string{"1", "2", "4"} {
		t.Run(n, func(t *testing.T) {
			if n != "2" {
				tier.Long(t)
			}
			c := lab.Start(t, "run", lab.Guest(t), "--cpus", n)
			c.Expect(lab.Ready)
			c.Ask("echo harts=$(nproc)", "harts="+n)
			if n != "4" {
				c.TypeLine("reboot -f")
				c.Expect(lab.Ready)
			}
			if code := c.PowerOff(); code != 0 {
				t.Errorf("exit code %d after poweroff", code)
			}
		})
	}
}

// A recording of a boot with disk and network traffic replays with equal hashes;
// a flipped bit in the log is found.
func TestRecordReplay(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "boot.log")
	c := lab.Start(t, "run", lab.Guest(t), "--record", log, "--cpus", "2")
	c.Expect(lab.Ready)
	c.Ask("redis-cli set key recorded; sync; busybox wget -O /dev/null http://10.77.0.1:9/; echo done=$((40+2))", "done=42")
	if code := c.PowerOff(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	replays(t, log)
	flip(t, log)
	out, diag, code := lab.Tandem(t, "replay", log)
	if code != 1 || !strings.Contains(diag, "step") || strings.Contains(diag, "goroutine") {
		t.Errorf("replay of a damaged log: exit code %d: %s%s", code, out, diag)
	}
}

// replays expects a recording to replay with equal hashes.
func replays(t *testing.T, log string, flags ...string) {
	t.Helper()
	out, diag, code := lab.Tandem(t, append([]string{"replay", log}, flags...)...)
	if code != 0 || !strings.Contains(out, "hashes equal") || strings.Contains(out, " 0 hashes") {
		t.Fatalf("replay: exit code %d: %s%s", code, out, diag)
	}
	t.Log(strings.TrimSpace(out))
}

// flip changes one bit in the middle of a file.
func flip(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	at := st.Size() * 9 / 10
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 4
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
}

// Bad input gets one line that says what and what to do, exit code 1, no stack trace.
func TestBadInput(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, b, 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	img := lab.Guest(t)
	kernel, err := os.ReadFile(filepath.Join(img, "kernel"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		args []string
		want string
	}{
		{"no kernel file", []string{"run", "--kernel", dir + "/none"}, "none: no such file"},
		{"truncated kernel", []string{"run", "--kernel", write("cut", kernel[:len(kernel)/2])}, "truncated"},
		{"text as kernel", []string{"run", "--kernel", write("text", []byte("hello"))}, "not a Linux Image"},
		{"ELF of this host", []string{"run", "--elf", lab.Binary(t)}, "EM_X86_64"},
		{"no disk", []string{"run", img, "--disk", dir + "/nodisk"}, "nodisk"},
		{"no image", []string{"run", dir}, "tandem image build"},
		{"too little memory", []string{"run", img, "--memory", "16M"}, "--memory"},
		{"log that is none", []string{"replay", write("nolog", []byte("no log at all, but long enough for a prefix"))}, "nolog"},
	} {
		t.Run(c.name, func(t *testing.T) {
			out, diag, code := lab.Tandem(t, c.args...)
			lines := strings.Count(strings.TrimSpace(diag), "\n") + 1
			if code != 1 || lines != 1 || !strings.Contains(diag, c.want) || strings.Contains(diag, "goroutine") {
				t.Errorf("exit code %d, want %q in one line: %s%s", code, c.want, out, diag)
			}
		})
	}
}

// A Debian that boots and works does the same on both engines, in lockstep: a recording made by
// the translator replays with the interpreter beside it, and their states are equal all along.
func TestEngines(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if !codemem.Supported() {
		t.Skip("there is no translator for this host yet")
	}
	log := filepath.Join(t.TempDir(), "jit.log")
	c := lab.Start(t, "run", lab.Guest(t), "--engine", "jit", "--record", log, "--cpus", "2")
	c.Expect(lab.Ready)
	c.Ask("sha256sum /usr/bin/redis-server; redis-cli set key jit; sync; echo done=$((40+2))", "done=42")
	if code := c.PowerOff(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	replays(t, log, "--lockstep", "100000")
}
