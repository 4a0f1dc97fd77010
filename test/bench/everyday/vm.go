// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
)

const memory = "1G"

// unitsScript waits for the end of a boot, and prints "running" if no unit has failed.
const unitsScript = "systemctl is-system-running --wait || systemctl --failed"

// vm is a running guest.
type vm struct {
	shell
	process *child.Process
	console string    // the file with its output
	prompts int       // that the earlier boots have left there
	began   time.Time // of the boot
}

// withVM starts a guest on a copy of an image, and ends it when use returns.
func (c *contender) withVM(ctx context.Context, img *image.Image, use func(*vm) error) error {
	if c.protected {
		return c.withPair(ctx, img, use)
	}
	dir, err := os.MkdirTemp("", "tandem-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := runAloud(ctx, "sh", "-ec", `cp -a --sparse=always "$0"/. "$1"; sync "$1"/*`, img.Dir, dir); err != nil {
		return err
	}
	addresses, err := child.FreeAddrs(1)
	if err != nil {
		return err
	}
	v := &vm{shell: overSSH(addresses[0], c.key()), console: filepath.Join(dir, "console"), began: time.Now()}
	if v.process, err = child.Start("guest", v.console, c.program, "run", dir, "--memory", memory, "--forward", addresses[0]+":22"); err != nil {
		return err
	}
	defer v.process.Kill()
	return use(v)
}

func (c *contender) withPair(ctx context.Context, img *image.Image, use func(*vm) error) error {
	s, err := stage.New(ctx, stage.Options{Tandem: c.program, Guest: &stage.Guest{Image: img}, Memory: memory, VMs: []string{Set}, Replicated: true})
	if err != nil {
		return err
	}
	defer s.Close()
	primary, err := s.Primary(Set)
	if err == nil {
		_, err = s.Backup(primary)
	}
	if err == nil {
		err = use(&vm{shell: overSSH(s.Addr(Set, 22), c.key()), process: primary.Process, console: filepath.Join(s.Dir, primary.Name+".console"), began: time.Now()})
	}
	if err == nil && !primary.Protected() {
		return fmt.Errorf("the guest has lost its backup, so the times do not count: try again on a quiet host%s", s.Diagnostics())
	}
	return err
}

// awaitBoot notes when the console has a prompt, and when a login finds that all units have started.
func (v *vm) awaitBoot(ctx context.Context, name string, note recorder) error {
	var text []byte
	prompts := v.prompts
	err := child.Until(ctx, patience, "the guest's prompt", func() bool {
		text, _ = os.ReadFile(v.console) // it may not exist yet
		v.prompts = bytes.Count(text, []byte(":~# "))
		return v.prompts > prompts || v.process.Ended()
	})
	if err != nil || v.process.Ended() {
		return fmt.Errorf("the %s has not reached a prompt: %s", name, text[max(len(text)-1000, 0):])
	}
	note.time(name+", to the prompt", time.Since(v.began))
	var state string
	err = child.Until(ctx, patience, "a login with ssh", func() bool {
		state, _ = v.run(ctx, unitsScript) // the server may not listen yet
		return state != "" || v.process.Ended()
	})
	if err != nil {
		return err
	}
	if state != "running\n" {
		return fmt.Errorf("after the %s, systemd's state is %q", name, state)
	}
	note.time(name+", until all units run", time.Since(v.began))
	return nil
}
