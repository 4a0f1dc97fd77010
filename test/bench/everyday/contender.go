// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"tandem/internal/image"
)

// contender is a tandem with its images.
type contender struct {
	*options
	name, program  string
	server, docker *image.Image
}

func (o *options) key() string { return filepath.Join(o.images, "key") }

func (c *contender) build(ctx context.Context) (err error) {
	if err := os.MkdirAll(c.images, 0o700); err != nil {
		return err
	}
	if _, missing := os.Stat(c.key()); missing != nil {
		err = runAloud(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", c.key())
	}
	if err == nil {
		c.server, err = c.image(ctx, "server", "--packages", "redis-server,postgresql,nginx-light,python3")
	}
	if err == nil && c.has(containers) {
		c.docker, err = c.stackImage(ctx)
	}
	return err
}

func (c *contender) image(ctx context.Context, name string, flags ...string) (*image.Image, error) {
	dir, err := filepath.Abs(filepath.Join(c.images, c.name+"-"+name))
	if err != nil {
		return nil, err
	}
	if img, err := image.Open(dir); err == nil && !c.rebuild {
		return img, nil
	}
	if err := runAloud(ctx, c.program, append([]string{"image", "build", dir, "--server", "--replace", "--ssh-key", c.key() + ".pub"}, flags...)...); err != nil {
		return nil, err
	}
	return image.Open(dir)
}

func runAloud(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	return nil
}

// measure goes through the rows once, with new copies of the disks.
func (c *contender) measure(ctx context.Context, note recorder) error {
	if c.has(containers) {
		err := c.withVM(ctx, c.docker, func(v *vm) error { return measureStack(ctx, v, note) })
		if err != nil || len(c.groups) == 1 {
			return err
		}
	}
	return c.withVM(ctx, c.server, func(v *vm) error {
		err := v.awaitBoot(ctx, "first boot", note)
		for _, group := range []string{short, login, apt, kernel, reboot} {
			if err == nil && c.has(group) {
				err = measureIn(ctx, v, group, note)
			}
		}
		return err
	})
}

func measureIn(ctx context.Context, v *vm, group string, note recorder) error {
	switch group {
	case login:
		const logins = 3
		began := time.Now()
		for range logins {
			if _, err := v.run(ctx, ""); err != nil {
				return err
			}
		}
		note.time("a login with ssh", time.Since(began)/logins)
		return nil
	case reboot:
		_, _ = v.run(ctx, "reboot") // the connection may end before its answer
		v.began = time.Now()
		return v.awaitBoot(ctx, "reboot", note)
	}
	return measureGroup(ctx, v.shell, group, note)
}
