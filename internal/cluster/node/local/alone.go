// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"tandem/internal/base/async"
)

// A daemon that was killed takes a moment to go, longer on a busy host, and holds its
// ports until then. The one that is started in its place waits: if it gave up, this
// host would be without an etcd member, and the next host to fail would take etcd's
// majority with it.
const (
	lockFile = "node.lock"
	goneTime = 15 * time.Second
	LookTime = 20 * time.Millisecond
)

// Alone makes sure that this daemon is the only one of its folders, until release.
func (lh *Host) Alone(ctx context.Context) (release func(), err error) {
	var locks []*os.File
	release = func() {
		for _, f := range locks {
			f.Close()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, goneTime)
	defer cancel()
	for _, dir := range []string{lh.State, lh.Run} {
		path := filepath.Join(dir, lockFile)
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			release()
			return nil, fmt.Errorf("check that no other daemon is running: %w", err)
		}
		locks = append(locks, f)
		err = await(ctx, syscall.EWOULDBLOCK, func() error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) })
		if err != nil {
			release()
			return nil, fmt.Errorf("another daemon is already using %s: stop it first, or choose other directories with --state and --run (%w)", dir, err)
		}
	}
	return release, nil
}

// await tries until it works, ctx ends or there is another error than the one that
// passes.
func await(ctx context.Context, passes error, try func() error) error {
	for {
		err := try()
		if !errors.Is(err, passes) {
			return err
		}
		if !async.Sleep(ctx, LookTime) {
			return err
		}
	}
}
