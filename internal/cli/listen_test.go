// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"tandem/internal/base/sandbox"
)

// startService runs a command of a service until it would serve.
func startService(t *testing.T, c *cobra.Command, args ...string) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c.SetArgs(args)
	c.SetErr(io.Discard)
	c.SetOut(io.Discard)
	return c.ExecuteContext(ctx)
}

// A new store or switch refuses an address that other hosts can reach, before it binds it, and names both ways out.
func TestServicesRefuseOtherHosts(t *testing.T) {
	for _, address := range []string{"192.0.2.1:1", ":0", "[::]:0"} {
		for _, c := range []*cobra.Command{storeCommand(), switchCommand()} {
			args := []string{"--listen", address, "--state", t.TempDir()}
			if c.Name() == "store" {
				args = append(args, "--dir", t.TempDir())
			}
			err := startService(t, c, args...)
			if !errors.As(err, new(usageError)) || !strings.Contains(err.Error(), "add --tls, or --insecure") {
				t.Errorf("%s at %s: %v", c.Name(), address, err)
			}
		}
	}
}

// The state of 0.10.0 gets a waiver, which lasts until it is deleted or replaced by a flag. New state gets none.
func TestEarlierStateGetsWaiver(t *testing.T) {
	for _, c := range []struct {
		name    string
		command func() *cobra.Command
		earlier map[string]string // files
	}{
		{"store", storeCommand, map[string]string{"web.epoch": "00000000000000000002\n"}},
		{"switch", switchCommand, map[string]string{"switch-127.0.0.1-0.leases": `{"leases":[]}`}},
		{"packaged store", storeCommand, map[string]string{upgradedFile: ""}},
		{"packaged switch", switchCommand, map[string]string{upgradedFile: ""}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("STATE_DIRECTORY", dir)
			write := func(files map[string]string) {
				for name, text := range files {
					if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}
			write(map[string]string{"web.raw": strings.Repeat("\x00", 4096)})
			waiver := filepath.Join(dir, c.command().Name()+"-127.0.0.1-0.insecure")
			start := func(when string, waived bool, args ...string) {
				t.Helper()
				command := c.command()
				if command.Name() == "store" {
					args = append(args, filepath.Join(dir, "web.raw"))
				}
				if err := startService(t, command, append(args, "--listen", "127.0.0.1:0", "--state", dir)...); err != nil || isFile(waiver) != waived {
					t.Fatalf("%s: the waiver exists: %v; error: %v", when, isFile(waiver), err)
				}
			}
			start("new", false)
			start("new, and started again", false)
			write(c.earlier)
			start("upgraded", true)
			start("upgraded, and started again", true)
			os.Remove(waiver)
			start("after the waiver was deleted", false)
			write(c.earlier)
			start("upgraded once more", true)
			start("with --insecure", false, "--insecure")
			start("without it again", false)
		})
	}
}

// On loopback and on a Unix socket, a service admits root and the users of VMs. It admits others only with --insecure, or with a waiver,
// of which it warns.
func TestServiceAdmits(t *testing.T) {
	const stranger = 4711
	vm, hasIDs := sandbox.PrivateID()
	if os.Geteuid() != 0 || !hasIDs {
		t.Skip("needs root, to connect as other users")
	}
	for _, address := range []string{"127.0.0.1:0", "unix:@" + t.TempDir()} {
		for _, c := range []struct {
			user                       uint32
			insecure, waived, admitted bool
		}{
			{user: 0, admitted: true},
			{user: vm, admitted: true},
			{user: stranger},
			{user: stranger, insecure: true, admitted: true},
			{user: stranger, waived: true, admitted: true},
		} {
			var s service
			s.add(new(pflag.FlagSet), "store", address, "the disks")
			s.insecure = c.insecure
			var earlier string
			if c.waived {
				earlier = t.TempDir()
			}
			var log bytes.Buffer
			ln, err := s.open(nil, earlier, slog.New(slog.NewTextHandler(&log, nil)))
			if err != nil {
				t.Fatal(err)
			}
			if admitted, warns := admits(t, ln, c.user), strings.Contains(log.String(), "is open"); admitted != c.admitted || warns != c.waived {
				t.Errorf("%s, %+v: admitted: %v; log: %s", address, c, admitted, &log)
			}
		}
	}
}

// admits reports whether a listener accepts a connection of a user, and closes the listener.
func admits(t *testing.T, ln net.Listener, user uint32) bool {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer ln.Close()
		runtime.LockOSThread() // never unlocked, so that the thread is not used again with its user
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 0, uintptr(user), 0); errno != 0 {
			t.Error(errno)
			return
		}
		conn, err := net.Dial(ln.Addr().Network(), ln.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = conn.Read(make([]byte, 1)) // until the other end is closed
	}()
	conn, err := ln.Accept()
	if err == nil {
		conn.Close()
	}
	<-done
	return err == nil
}
